"""Tests for DGA, Overlap-Local-SGD and Overlap-FedAvg, which overlap communication with local steps."""

from itertools import pairwise

import numpy as np
import pytest

from algorithms.dga import DGA
from algorithms.dga import Hyper as DGAHyper
from algorithms.overlap_fedavg import Hyper as OverlapFedAvgHyper
from algorithms.overlap_fedavg import OverlapFedAvg
from algorithms.overlap_local_sgd import Hyper as OverlapLocalSGDHyper
from algorithms.overlap_local_sgd import OverlapLocalSGD
from testbed.api import Algorithm
from testbed.engines.sim.trial import Trial
from tests.support.quadratic import WORKLOAD, Quadratic, Reference, get_models, solve

RANKS = range(4)


def stack_models(result: Trial, version: int) -> Reference:
    return np.stack([get_models(result, f"w{rank + 1}")[version] for rank in RANKS]).astype(np.float64)


def train_locally(problem: Quadratic, replicas: Reference, steps: int) -> Reference:
    return np.stack([problem.run_local_sgd(replicas[rank], rank, steps) for rank in RANKS])


def init_replicas(problem: Quadratic) -> Reference:
    return np.tile(problem.initial.astype(np.float64), (4, 1))


def test_dga_reduces_to_cocod_sgd() -> None:
    """A = the mean of all models S at the start of a round;  x = A + (the model after local steps - S)."""
    result, problem = solve(DGA, DGAHyper(3))
    model = init_replicas(problem)
    for version in range(1, 12):
        model = model.mean(axis=0) + train_locally(problem, model, 3) - model
        np.testing.assert_allclose(stack_models(result, version), model, rtol=0, atol=2e-5)


@pytest.mark.parametrize("delay", [0, 1, 4])
def test_dga_matches_reference(delay: int) -> None:
    """x = x - e (g_t - g_{t-D} + the mean g_{t-D})."""
    result, problem = solve(DGA, DGAHyper(1, delay), horizon=4.0)
    model, grads = init_replicas(problem), list[Reference]()
    for version in range(1, 20):
        grads.append(np.stack([problem.exact_grad(model[rank], rank) for rank in RANKS]))
        model = model - WORKLOAD.lr * grads[-1]
        if version > delay:
            old = grads[version - 1 - delay]
            model = model + WORKLOAD.lr * (old - old.mean(axis=0))
        np.testing.assert_allclose(stack_models(result, version), model, rtol=0, atol=2e-5)


def test_overlap_local_sgd_matches_reference() -> None:
    result, problem = solve(OverlapLocalSGD, OverlapLocalSGDHyper(3, pull=0.4, momentum=0.5))
    model = init_replicas(problem)
    anchor, velocity = model[0], np.zeros_like(model)
    for version in range(1, 12):
        model = 0.6 * train_locally(problem, model, 3) + 0.4 * anchor
        velocity = 0.5 * velocity + model - anchor
        anchor = (anchor + velocity).mean(axis=0)  # arrives while the next steps are taken
        np.testing.assert_allclose(stack_models(result, version), model, rtol=0, atol=2e-5)


@pytest.mark.parametrize(("compensation", "momentum"), [(0.0, 0.0), (0.5, 0.3)])
def test_overlap_fedavg_matches_reference(compensation: float, momentum: float) -> None:
    result, problem = solve(OverlapFedAvg, OverlapFedAvgHyper(3, compensation, momentum))
    before = model = problem.initial.astype(np.float64)
    velocity = np.zeros_like(model)
    for version in range(1, 12):
        deltas = before - train_locally(problem, np.tile(before, (4, 1)), 3)
        stale = deltas.mean(axis=0)
        delta = stale + compensation * (model - before) * (deltas**2).mean(axis=0)
        velocity = momentum * (velocity + delta - stale) + delta
        before, model = model, model - velocity
        np.testing.assert_allclose(get_models(result, "server")[version], model, rtol=0, atol=5e-5)


@pytest.mark.parametrize("cls", [DGA, OverlapLocalSGD, OverlapFedAvg])
def test_long_rounds_hide_communication(cls: type[Algorithm]) -> None:
    """A step takes 20 ms, a round trip 40 ms and six ring hops 120 ms, plus serialisation time.

    The first rounds include connection setup and are skipped.
    """
    waits = {}
    for steps in (1, 8):
        result, _ = solve(cls, cls.Hyper(steps), horizon=2.0)
        spans = [span for span in result.spans if (span["node"], span["phase"]) == ("w2", "compute")]
        waits[steps] = [next_span["start"] - span["end"] for span, next_span in pairwise(spans)][4:]
    assert max(waits[8]) == 0 < max(waits[1])
