"""Sampled rounds that lose workers, replicas after a crash, restarts of the server, and divergence."""

from collections import defaultdict
from dataclasses import replace

import numpy as np
import pytest

from testbed.api import AggregationOptions, Algorithm, DivergenceError, Group, GroupOptions
from testbed.spec.run import Failure
from testbed.workload.training import NonFiniteError
from tests.support.heterogeneous import NAMES, SETTINGS, build_random_star
from tests.support.quadratic import WORKLOAD, Quadratic, get_models, get_notes, load_builtin, solve, solve_builtin
from tests.support.random_failures import check_replicas


def list_rounds(result):
    """Return the workers whose updates were accepted at each time."""
    rounds = defaultdict(list)
    for note in result.notes:
        if note["name"] == "accepted":
            rounds[note["time"]].append(note["peer"])
    return rounds


@pytest.mark.parametrize("kind", ["crash", "silent"])
@pytest.mark.parametrize(("name", "hyper", "size"), [
    ("fedavg", {"fraction": 0.2, "quorum": 4}, 4), ("fedavg", {"fraction": 0.05}, 1),
    ("scaffold", {"fraction": 0.2, "quorum": 4}, 4),
])  # fmt: skip
def test_round_replaces_sampled_workers_that_die(name, hyper, size, kind):
    """Half of the workers die. A round takes 1 s, and the failure timeout is longer than the run."""
    failures = tuple(Failure(f"w{rank}", 2.5, kind=kind) for rank in range(11, 21))
    settings = {"workers": 20, "step": 0.1, "horizon": 25, "failures": failures, "failure_timeout": 100}
    rounds = list_rounds(solve_builtin(name, {"timeout": 2, **hyper}, **settings)[0])
    gaps = np.diff([0, *rounds, 25])
    assert gaps.max() < (2 if kind == "crash" else 6)  # a silent worker costs at most two probes of 0.5 s
    assert {len(workers) for workers in rounds.values()} == {size}
    assert all(int(worker[1:]) <= 10 for time, workers in rounds.items() if time > 3.5 for worker in workers)


def test_round_takes_a_worker_that_returns_even_if_it_was_not_sampled():
    failures = (*(Failure(f"w{rank}", 0.5) for rank in range(1, 6)), Failure("w6", 0, 3.0))
    result, _ = solve_builtin("fedavg", {"fraction": 0.2, "timeout": 1}, workers=6, horizon=4, failures=failures)
    assert 3.2 < min(time for time in list_rounds(result) if time > 0.6) < 3.4
    assert not get_notes(result, "stalled")


def test_slow_workers_are_not_replaced():
    pause = (Failure("w1", 9.0, 1.0, "pause"),)  # enables probes
    result, _ = solve_builtin(
        "fedavg", {"fraction": 0.5, "timeout": 0.1, "quorum": 2}, step=0.1, horizon=5, failures=pause
    )
    invited = [row["version"] for row in result.messages if row["tag"] == "model"]
    assert invited == sorted(2 * [*range(5)])


class Custom(Algorithm):
    """All-reduce SGD with two mini-batches per step."""

    Hyper = GroupOptions
    fault_tolerance = "quorum"

    async def worker(self, node):
        model, optimiser = node.initial_model(), node.optimiser()
        group = Group(node, self.hyper, [model], optimiser)
        while True:
            gradient = (await node.gradient(model)).vector + (await node.gradient(model)).vector
            optimiser.step(model, await group.average(lambda _: ("chunk", None), gradient, 4), node.lr)
            group.snapshot(model)


@pytest.mark.parametrize(("cls", "hyper"), [
    (Custom, {}), (load_builtin("allreduce"), {}), (load_builtin("allreduce"), {"bits": 8}),
    (load_builtin("diloco"), {"local_steps": 2, "nesterov": False, "synchronous_steps": 5}),
])  # fmt: skip
def test_replicas_agree_after_crash_under_schedule(cls, hyper):
    problem, failures = Quadratic(4, replace(WORKLOAD, lr_warm_up=100_000)), (Failure("w2", 0.7, 0.7),)
    settings = {"network": build_random_star(4), "step": 0.002, "horizon": 2.5, "failures": failures}
    with check_replicas():
        result, _ = solve(cls, cls.Hyper(quorum=2, **hyper), problem=problem, **settings)
    assert any("w2" in workers for time, workers in list_rounds(result).items() if time > 2)
    assert not get_notes(result, "task_ended")


def test_agreed_rate_is_that_of_a_run_without_failures():
    problem = Quadratic(4, replace(WORKLOAD, lr_warm_up=2000))
    plain, guarded = (
        get_models(
            solve_builtin("allreduce", problem=problem, horizon=2, speeds=(1, 2, 1, 1), failures=failures)[0], "w1"
        )
        for failures in ((), (Failure("w2", 5.0),))
    )
    np.testing.assert_array_equal(plain[6], guarded[6])


@pytest.mark.parametrize("kind", ["crash", "silent"])
def test_server_resumes_from_its_last_model(kind):
    """Gradients are exact, so the versions are those of an uninterrupted run."""
    failures = (Failure("server", 1.0, 0.5, kind), Failure("server", 2.0, 0.001, kind))
    plain, result = (solve_builtin("fedavg", horizon=3.5, failures=outages)[0] for outages in ((), failures))
    versions = [snapshot.version for snapshot in result.snapshots]
    assert versions == list(range(len(versions))) and result.snapshots[-1].time > 3.2
    for version, model in get_models(result, "server").items():
        np.testing.assert_array_equal(model, get_models(plain, "server")[version])
    assert not get_notes(result, "stalled") and not get_notes(result, "not_restarted")


RESUMABLE = [name for name in NAMES if load_builtin(name).roles == ("server",) and load_builtin(name).resumable]


@pytest.mark.parametrize("name", RESUMABLE)
def test_every_resumable_algorithm_continues(name):
    failures = (Failure("server", 1.0, 0.5),)
    if load_builtin(name).fault_tolerance != "none":  # workers that return before, with and after the server
        failures += (Failure("w1", 1.1, 0.2), Failure("w2", 1.0, 0.5), Failure("w3", 1.2, 0.6))
    result, _ = solve_builtin(name, SETTINGS.get(name), step=0.01, horizon=3, failures=failures)
    versions = [snapshot.version for snapshot in result.snapshots if snapshot.time > 1.5]
    assert versions and min(versions) > max(snapshot.version for snapshot in result.snapshots if snapshot.time <= 1)
    active = {span["node"] for span in result.spans if span["phase"] == "compute" and span["start"] > 2.2}
    assert active - {"server"} == {"w1", "w2", "w3", "w4"}
    assert not get_notes(result, "stalled")


class Outlier(Quadratic):
    """The loss of the first `count` workers is not finite."""

    count = 1

    def exact_grad(self, model, rank):
        if rank < self.count:
            raise NonFiniteError("the loss is nan")
        return super().exact_grad(model, rank)


@pytest.mark.parametrize("rule", ["median", "trimmed_mean", "krum"])
def test_robust_rule_ignores_vectors_that_are_not_finite(rule):
    finite = [np.full(2, value, np.float32) for value in (1, 2, 3)]
    others = [np.array(values, np.float32) for values in ([np.nan, 0], [np.inf, 9], [-np.inf, np.nan], [np.nan] * 2)]
    result = AggregationOptions(aggregator=rule).aggregate(others + finite, [1.0] * 7)
    assert result.tolist() == ([1, 1] if rule == "krum" else [2, 2])  # Krum breaks the tie by index


def test_median_ignores_a_worker_that_diverges():
    result, problem = solve_builtin("fedavg", {"aggregator": "median"}, workers=5, problem=Outlier(5), horizon=0.5)
    local = [problem.run_local_sgd(problem.initial, rank, 10) for rank in range(1, 5)]
    np.testing.assert_allclose(get_models(result, "server")[1], np.median(local, axis=0), atol=1e-5)
    assert [note["name"] for note in result.notes if "from w1 that were not finite" in note["name"]]


@pytest.mark.parametrize("name", ["fedavg", "ssgd", "fedprox", "rmfl"])
def test_round_with_only_the_diverged_worker_changes_nothing(name):
    result, _ = solve_builtin(
        name, {"aggregator": "median", "fraction": 0.34}, workers=3, problem=Outlier(3), horizon=3
    )
    models = get_models(result, "server")
    rounds = [row["version"] for row in result.messages if row["source"] == "w1" and row["version"] + 1 in models]
    assert rounds and all(np.array_equal(models[version], models[version + 1]) for version in rounds)


def test_run_diverges_if_every_worker_does():
    problem = Outlier(4)
    problem.count = 4
    with pytest.raises(DivergenceError, match="server is not finite"):
        solve_builtin("fedavg", {"aggregator": "median"}, problem=problem)


@pytest.mark.parametrize("name", NAMES)
def test_every_algorithm_reports_divergence(name):
    node = "server" if name == "splitfed" else "w1"  # the node that computes the loss
    with pytest.raises(DivergenceError, match=f"{node} is not finite"):
        solve_builtin(name, SETTINGS.get(name), problem=Outlier(4), horizon=3)
