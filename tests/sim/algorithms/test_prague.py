"""Tests for Prague."""

from itertools import pairwise

import numpy as np
import pytest

import testbed as tb
from algorithms.prague import Hyper, Prague
from testbed.api import Node
from testbed.engines.sim.trial import Trial
from testbed.network.model import Channel
from testbed.network.presets import two_racks
from testbed.spec.run import FlowModel, Jitter
from tests.support.cli import call_without_report
from tests.support.gossip import ConstantGradient, perturb, with_perturbed_init
from tests.support.quadratic import get_models, get_notes, solve

pytestmark = pytest.mark.exhaustive

RACKS = two_racks(6, Channel(1e9, 1e-4), (Channel(50e6, 0.01), Channel(50e6, 0.01)))
GENERATORS = [Hyper(), Hyper(generator="random"), Hyper(size=2), Hyper(size=5)]


def get_group_ids(result: Trial) -> dict[str, list[int]]:
    """Return each worker's group IDs in order of arrival."""
    replies = sorted((row for row in result.messages if row["tag"] == "group"), key=lambda row: row["arrived"])
    return {
        worker: [row["version"] for row in replies if row["target"] == worker]
        for worker in {r["target"] for r in replies}
    }


@pytest.mark.parametrize("hyper", GENERATORS)
def test_partial_reduce_averages_members(hyper: Hyper) -> None:
    inputs: dict[str, list[np.ndarray]] = {}
    outputs: dict[str, list[np.ndarray]] = {}

    class Instrumented(Prague):
        async def worker(self, node: Node) -> None:
            all_reduce = node.all_reduce

            async def spy(group: list[str], tag: str, vector: np.ndarray) -> np.ndarray:
                inputs.setdefault(tag, []).append(vector.copy())
                total = await all_reduce(group, tag, vector)
                outputs.setdefault(tag, []).append(total / len(group))
                return total

            node.all_reduce = spy  # type: ignore[method-assign, assignment]
            await super().worker(node)

    solve(Instrumented, hyper, workers=6, speeds=(1, 1, 1, 2, 3, 5), horizon=8.0, network=RACKS)
    complete = [tag for tag in outputs if len(outputs[tag]) == len(inputs[tag]) > 1]
    assert len(complete) > 20
    for tag in complete:
        assert len({x.tobytes() for x in outputs[tag]}) == 1
        np.testing.assert_allclose(outputs[tag][0], np.mean(inputs[tag], axis=0), rtol=0, atol=1e-5)


@pytest.mark.parametrize("hyper", GENERATORS)
def test_groups_run_in_global_order(hyper: Hyper) -> None:
    result, _ = solve(Prague, hyper, workers=6, speeds=(1, 1, 1, 2, 3, 5), horizon=8.0, network=RACKS)
    for worker, group_ids in get_group_ids(result).items():
        assert all(x < y for x, y in pairwise(group_ids)), worker


def test_members_end_with_identical_models() -> None:
    """Steps are much longer than messages, so all workers are idle before the next request."""
    result, _ = solve(Prague, Hyper(size=6), workers=6, speeds=(1, 1, 1, 2, 3, 5), step=0.2, horizon=40.0)
    history = [get_models(result, f"w{rank + 1}") for rank in range(6)]
    for version in range(1, 20):
        assert len({x[version].tobytes() for x in history}) == 1


def test_singleton_groups_reduce_to_local_training() -> None:
    result, problem = solve(Prague, Hyper(size=1), workers=3)
    for rank in range(3):
        expected = problem.run_local_sgd(problem.initial.astype(np.float64), rank, 20)
        np.testing.assert_allclose(get_models(result, f"w{rank + 1}")[20], expected, rtol=0, atol=1e-5)


def test_converges_to_initial_mean_without_gradients() -> None:
    problem = ConstantGradient(6, strength=0.0)
    result, _ = solve(with_perturbed_init(Prague, 10**9), Hyper(size=2), workers=6, problem=problem, horizon=15.0)
    mean = np.mean([perturb(problem.initial, rank) for rank in range(6)], axis=0)
    for rank in range(6):
        history = get_models(result, f"w{rank + 1}")
        np.testing.assert_allclose(history[max(history)], mean, rtol=0, atol=1e-3)


@pytest.mark.parametrize(("slowdown", "lag"), [(10.0, 4), (5.0, 2)])
def test_slowdown_filter_isolates_straggler(slowdown: float, lag: int) -> None:
    speeds = (1.0,) * 7 + (slowdown,)
    smart, _ = solve(Prague, Hyper(lag=lag), workers=8, speeds=speeds, step=0.2, horizon=40.0)
    random, _ = solve(Prague, Hyper(generator="random"), workers=8, speeds=speeds, step=0.2, horizon=40.0)
    steps = {name: len(get_notes(result, "group", "w1")) for name, result in (("smart", smart), ("random", random))}
    assert steps["smart"] > 2 * steps["random"]
    equal, _ = solve(Prague, Hyper(lag=lag), workers=8, step=0.2, horizon=40.0)
    assert steps["smart"] > 0.7 * len(get_notes(equal, "group", "w1"))


@pytest.mark.parametrize("seed", [1, 6])
def test_delayed_fast_worker_is_not_filtered(seed: int) -> None:
    """The seven fast workers take similar numbers of steps, including those in the straggler's rack."""
    racks = two_racks(8, Channel(1e9, 1e-4), (Channel(50e6, 0.01), Channel(50e6, 0.01)))
    result, _ = solve(
        Prague, workers=8, speeds=(1.0,) * 7 + (10.0,), step=0.2, horizon=50.0, network=racks, seed=seed,
        jitter=Jitter("lognormal", 0.1), sim=FlowModel(model="flow"),
    )  # fmt: skip
    steps = [len(get_notes(result, "group", f"w{rank + 1}")) for rank in range(8)]
    assert min(steps[:7]) > 0.9 * max(steps) and steps[7] <= 50 / (0.2 * 10)


def test_inter_phase_precedes_intra_phase() -> None:
    scheduled: list[list[str]] = []

    class Instrumented(Prague):
        def append(self, group: list[str]) -> None:
            scheduled.append(group)
            super().append(group)

    solve(Instrumented, workers=6, horizon=0.5, network=RACKS)
    racks = [{"w1", "w2", "w3"}, {"w4", "w5", "w6"}]
    inter, first, second, *intra = scheduled[:5]
    assert len(inter) == 2 and all(len(rack & set(inter)) == 1 for rack in racks)  # one head per rack
    assert sorted([*inter, *first, *second]) == [f"w{n}" for n in range(1, 7)]  # the other workers stay in their rack
    assert any(set(first) < rack for rack in racks) and any(set(second) < rack for rack in racks)
    assert list(map(set, intra)) == racks


def test_groups_change_when_a_reduction_outlasts_many_steps() -> None:
    racks = two_racks(8, Channel(1e9, 1e-4), (Channel(50e6, 0.1), Channel(50e6, 0.1)))
    groups: dict[str, list[list[str]]] = {}

    class Instrumented(Prague):
        def append(self, group: list[str]) -> None:
            if len(group) > 1:  # a single worker averages nothing
                for worker in group:
                    groups.setdefault(worker, []).append(sorted(group))
            super().append(group)

    solve(Instrumented, workers=8, step=0.02, horizon=20.0, network=racks, jitter=Jitter("lognormal", 0.1))
    # While a rack's head is busy, its other workers can only meet each other. Groups across racks have a choice.
    rack = {"w1", "w2", "w3", "w4"}
    pairs = [pair for history in groups.values() for pair in pairwise(history)]
    repeats = [first == second for first, second in pairs if 0 < len(rack & set(first)) < len(first)]
    assert len(repeats) > 30
    assert np.mean(repeats) < 1 / 4  # the chance of drawing the same one of the other rack's workers


def test_groups_rarely_repeat_on_three_sites(tmp_path) -> None:
    hosts = {"a": ["w1", "w2", "w3"], "b": ["w4", "w5", "w6"], "c": ["w7", "w8"]}
    lan = {"bandwidth": "100 Mbit/s", "delay": "50 us"}
    rtts = {"ab": "20 ms", "ac": "30 ms", "bc": "40 ms"}
    experiment = {
        "name": "x",
        "network": {
            "sites": {site: {"hosts": names, "lan": lan} for site, names in hosts.items()},
            "links": [{"between": list(pair), "bandwidth": "20 Mbit/s", "rtt": rtt} for pair, rtt in rtts.items()],
        },
        "workload": {"data": "digits", "model": "softmax", "batch_size": 16, "lr": 0.5, "payload": "1 MB"},
        "compute": {"step": "20 ms", "jitter": {"lognormal": 0.1}},
        "algorithms": ["prague"],
        "horizon": {"time": "30 s", "evaluate_every": "10 s", "target": "80%"},
    }
    results = call_without_report(tb.run, experiment, engine="sim", results=tmp_path, jobs=1, progress=False)
    replies = results.records.messages.query("tag == 'group'").sort_values("sent")
    members = {group_id: set(rows["target"]) for group_id, rows in replies.groupby("version")}
    repeats = []
    for _, rows in replies.groupby("target", observed=True):
        groups = [members[group_id] for group_id in rows["version"] if len(members[group_id]) > 1]
        repeats += [first == second for first, second in pairwise(groups)]
    assert np.mean(repeats) < 0.1
