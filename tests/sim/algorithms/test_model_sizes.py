"""The defining property of each core algorithm holds for models of 100 kB, 10 MB and 100 MB."""

from collections import Counter
from dataclasses import replace

import numpy as np
import pytest

from algorithms.adpsgd import ADPSGD
from algorithms.fedavg import FedAvg
from algorithms.nbsync import NBSync
from algorithms.netmax import NetMax
from algorithms.ssgd import SSGD
from testbed.network.model import Channel
from testbed.network.presets import UNSHAPED, mesh
from tests.support.gossip import FINAL_VERSION, ConstantGradient, perturb, with_perturbed_init
from tests.support.marks import mark_exhaustive
from tests.support.model_sizes import LINK, SIZES, STEP_TIMES, get_period, solve_at_size
from tests.support.quadratic import get_models, get_notes

pytestmark = pytest.mark.parametrize("size", mark_exhaustive(SIZES, keep={10_000_000}))

WORKERS = ("w1", "w2", "w3", "w4")


def test_ssgd_is_gradient_descent_on_the_mean_loss(size: int) -> None:
    result, problem = solve_at_size(SSGD, None, size, periods=15)
    expected = problem.initial.astype(np.float64)
    for version in range(1, 5):
        expected = expected - problem.workload.lr * problem.mean_grad(expected)
        np.testing.assert_allclose(get_models(result, "server")[version], expected, rtol=0, atol=1e-5)


def test_fedavg_averages_locally_trained_models(size: int) -> None:
    result, problem = solve_at_size(FedAvg, FedAvg.Hyper(local_steps=3), size, periods=20)
    expected = problem.initial.astype(np.float64)
    for version in range(1, 5):
        expected = np.mean([problem.run_local_sgd(expected, rank, 3) for rank in range(4)], axis=0)
        np.testing.assert_allclose(get_models(result, "server")[version], expected, rtol=0, atol=1e-5)


def test_nbsync_never_waits_and_its_updates_are_one_round_stale(size: int) -> None:
    result, problem = solve_at_size(NBSync, None, size, periods=15)
    for worker in WORKERS:
        starts = [row["start"] for row in result.spans if row["node"] == worker and row["phase"] == "compute"]
        assert np.diff(starts).max() == pytest.approx(STEP_TIMES[size])

    models = get_models(result, "server")
    for version in range(2, 5):
        base = models[version - 1].astype(np.float64)
        steps = [int(get_notes(result, "steps", worker)[version]) for worker in WORKERS]
        average = np.mean([problem.run_local_sgd(base, rank, steps[rank]) for rank in range(4)], axis=0)
        np.testing.assert_allclose(models[version + 1], models[version] + average - base, rtol=0, atol=2e-5)


@pytest.mark.parametrize("graph", ["ring", "complete"])
def test_adpsgd_brings_every_model_to_the_mean(graph: str, size: int) -> None:
    """The workers start from different models, and their gradients are zero."""
    problem = ConstantGradient(4, strength=0.0)
    algorithm = with_perturbed_init(ADPSGD, steps=FINAL_VERSION)
    result, _ = solve_at_size(algorithm, ADPSGD.Hyper(graph), size, periods=40, problem=problem)
    mean = np.mean([perturb(problem.initial, rank) for rank in range(4)], axis=0)
    for worker in WORKERS:
        models = get_models(result, worker)
        np.testing.assert_allclose(models[max(models)], mean, rtol=0, atol=1e-2)


@pytest.mark.slow
def test_netmax_favours_fast_links(size: int) -> None:
    """A model takes ten periods between w1 and w2, and at most one on the other links."""
    slow = Channel(8 * size / (10 * get_period(size)), LINK.delay)
    network = mesh(4, UNSHAPED, (LINK, LINK))
    first, *others = network.links
    network = replace(network, links=(replace(first, forward=slow, backward=slow), *others))
    hyper = NetMax.Hyper(period=20 * get_period(size))
    result, _ = solve_at_size(NetMax, hyper, size, periods=120, network=network)
    pulls = Counter((row["node"], row["peer"]) for row in result.notes if row["name"] == "weight")
    for worker, slow_peer in (("w1", "w2"), ("w2", "w1")):
        assert pulls[worker, slow_peer] < min(pulls[worker, "w3"], pulls[worker, "w4"]) / 2
