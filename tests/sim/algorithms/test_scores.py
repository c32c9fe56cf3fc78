"""Tests for `score: average` and `workload.weighting`, which give all algorithms one score and one objective."""

from dataclasses import replace

import numpy as np
import pytest

from testbed.api import Algorithm
from testbed.record.tables import MEAN
from testbed.spec.builtin_algorithms import BUILTIN_ALGORITHMS
from testbed.spec.run import AlgorithmConfig, Failure, Jitter
from tests.support.quadratic import WORKLOAD, Quadratic, get_models, get_notes, solve, solve_builtin

SPEEDS = (1.0, 1.3, 2.0, 3.1)
WITHOUT_AVERAGE = {"decoupled_diloco", "halos"}
"""Servers that cannot reconstruct a worker's model from what they receive."""
TRAITS = {name: AlgorithmConfig(name, name).traits for name in BUILTIN_ALGORITHMS}
STALE = [name for name, traits in TRAITS.items() if traits.has_stale_updates]
SHORT = {"async_diloco": {"local_steps": 4}, "hermes": {"local_steps": 2, "window": 3}, "halos": {"merge_after": 2}}


def run(name, score="average", hyper=None, seconds=3.0, **settings):
    """Solve the quadratic problem, and submit every version."""
    return solve_builtin(name, hyper or SHORT.get(name), speeds=SPEEDS, score=score, horizon=seconds, **settings)


@pytest.mark.parametrize("name", [*STALE, "hips"])
@pytest.mark.slow
def test_score_changes_neither_training_nor_traffic(name):
    hyper = {"asynchronous": True} if name == "hips" else None
    plain, averaged = (run(name, score, hyper)[0] for score in ("consensus", "average"))
    assert averaged.messages == plain.messages
    held = [snapshot for snapshot in averaged.snapshots if snapshot.node != MEAN]
    assert len(held) == len(plain.snapshots) > 3
    assert all(np.array_equal(a.model, b.model) for a, b in zip(held, plain.snapshots, strict=True))
    assert bool(get_models(averaged, MEAN)) == (name not in WITHOUT_AVERAGE)


@pytest.mark.parametrize("name", ["fedavg", "ssgd", "esync"])
def test_synchronous_servers_keep_their_global_model(name):
    assert not get_models(run(name)[0], MEAN)


def test_nbsync_is_scored_on_the_mean_of_the_models_that_its_workers_trained():
    result, problem = run("nbsync")
    history, averages = get_models(result, "server"), get_models(result, MEAN)
    steps = [get_notes(result, "steps", f"w{rank + 1}") for rank in range(4)]
    for version in range(3, 12):
        trained = [
            problem.run_local_sgd(history[version - 2], rank, int(steps[rank][version - 1])) for rank in range(4)
        ]
        np.testing.assert_allclose(averages[version], np.mean(trained, axis=0), rtol=0, atol=2e-5)


@pytest.mark.parametrize(
    ("name", "hyper", "get_weight"),
    [
        ("fedasync", {"proximal": 0.0}, lambda staleness: (staleness + 1) ** -0.5),
        ("fedbuff", {"buffer": 1}, lambda staleness: (staleness + 1) ** -0.5),
        ("async_diloco", {"dynamic": False}, lambda _: 1.0),
    ],
)
def test_asynchronous_servers_average_the_latest_model_of_each_worker(name, hyper, get_weight):
    result, problem = run(name, hyper={"local_steps": 3, **hyper}, jitter=Jitter("lognormal", 0.1))  # no ties
    history = {0: problem.initial, **get_models(result, "server")}
    averages, latest = get_models(result, MEAN), {}
    updates = [row for row in result.notes if row["name"] == "staleness"]
    assert len(updates) > 20
    for version, update in enumerate(updates, 1):
        origin = history[version - 1 - int(update["value"])]
        trained = problem.run_local_sgd(origin.astype(np.float64), int(update["peer"][1:]) - 1, 3)
        latest[update["peer"]] = trained, get_weight(update["value"])
        models, weights = zip(*latest.values(), strict=True)
        np.testing.assert_allclose(averages[version], np.average(models, axis=0, weights=weights), rtol=0, atol=1e-4)


class Constant(Algorithm):
    """Worker k sends a vector of k's every 100 ms."""

    roles = ("server",)
    fault_tolerance = "full"

    async def server(self, node):
        for version in range(1, 1000):
            update = await node.recv("model")
            average = self.choose_average(update, version)
            node.snapshot(np.zeros_like(update.vector), version, average=average)

    def choose_average(self, update, version):
        return {update.sender: update.vector}

    async def worker(self, node):
        while True:
            await node.sleep(0.1)
            await node.send(node.server, "model", np.full_like(node.initial_model(), node.rank + 1))


def test_a_crashed_worker_leaves_the_average():
    result, _ = solve(Constant, failures=(Failure("w4", 1.0),), score="average", horizon=2.0)
    means = [(snapshot.time, snapshot.model[0]) for snapshot in result.snapshots if snapshot.node == MEAN]
    assert {value for time, value in means if 0.5 < time < 1} == {2.5}
    assert {round(value, 5) for time, value in means if time > 1} == {2.0}


def test_versions_without_an_average_are_still_scored():
    class Sometimes(Constant):
        def choose_average(self, update, version):
            return update.vector if version == 1 else None

    result, _ = solve(Sometimes, score="average", horizon=1.0)
    assert get_models(result, MEAN).keys() == get_models(result, "server").keys() - {0}


def test_unknown_worker_in_the_average_is_an_error():
    class Misnamed(Constant):
        def choose_average(self, update, version):
            return {"w9": update.vector}

    with pytest.raises(ValueError, match="'w9' is not a node of this run; use the sender"):
        solve(Misnamed, score="average", horizon=1.0)


@pytest.mark.parametrize(
    ("name", "hyper"),
    [
        ("fedavg", {"local_steps": 1}), ("ssgd", {}), ("nbsync", {"n_max": 1}), ("allreduce", {}), ("esync", {}),
        ("adpsgd", {"paced": "all"}), ("adpsgd_pull", {}), ("netmax", {"period": 0}),
        ("fedprox", {"local_steps": 1}), ("overlap_fedavg", {"local_steps": 1}),
    ],
)  # fmt: skip
@pytest.mark.slow
def test_weighting_decides_the_optimum(name, hyper):
    """With unit curvature, the optimum of the weighted loss is the weighted mean of the workers' optima."""
    weighting = "equal" if TRAITS[name].weighting == "samples" else "samples"  # not the published one
    sizes = [70, 10, 10, 10]
    problem = Quadratic(4, replace(WORKLOAD, lr=0.02, weighting=weighting), curvature=(1.0, 1.0))
    problem.parts = [np.arange(size) for size in sizes]
    result, _ = solve_builtin(name, hyper, problem=problem, step=0.1, horizon=35.0)
    last = {snapshot.node: snapshot.model for snapshot in result.snapshots if snapshot.version}
    by_samples, equal = np.average(problem.optimum, axis=0, weights=sizes), problem.optimum.mean(axis=0)
    error = np.mean(list(last.values()), axis=0) - (by_samples if weighting == "samples" else equal)
    assert np.linalg.norm(error) < 0.2 * np.linalg.norm(by_samples - equal)
