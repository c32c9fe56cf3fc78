"""DGA, Overlap-Local-SGD and Overlap-FedAvg: workers train while models travel, by their papers' equations."""

from __future__ import annotations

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
from tests.support.quadratic import WORKLOAD, Quadratic, Reference, models, solve

RANKS = range(4)


def own_models(left: Trial, version: int) -> Reference:
    return np.stack([models(left, f"w{rank + 1}")[version] for rank in RANKS]).astype(np.float64)


def trained(problem: Quadratic, at: Reference, steps: int) -> Reference:
    return np.stack([problem.after(at[rank], rank, steps) for rank in RANKS])


def start(problem: Quadratic) -> Reference:
    return np.tile(problem.initial.astype(np.float64), (4, 1))


def test_with_a_delay_of_one_round_it_is_cocod() -> None:
    """A = the mean of all models S at the start of a round;  x = A + (the model after local steps - S)."""
    left, problem = solve(DGA, DGAHyper(3))
    model = start(problem)
    for version in range(1, 12):
        model = model.mean(axis=0) + trained(problem, model, 3) - model
        np.testing.assert_allclose(own_models(left, version), model, rtol=0, atol=2e-5)


@pytest.mark.parametrize("delay", [0, 1, 4])
def test_each_step_is_along_the_newest_gradient_and_corrects_an_old_one(delay: int) -> None:
    """x = x - e (g_t - g_{t-D} + the mean g_{t-D})."""
    left, problem = solve(DGA, DGAHyper(1, delay), horizon=4.0)
    model, slopes = start(problem), list[Reference]()
    for version in range(1, 20):
        slopes.append(np.stack([problem.slope(model[rank], rank) for rank in RANKS]))
        model = model - WORKLOAD.lr * slopes[-1]
        if version > delay:
            old = slopes[version - 1 - delay]
            model = model + WORKLOAD.lr * (old - old.mean(axis=0))
        np.testing.assert_allclose(own_models(left, version), model, rtol=0, atol=2e-5)


def test_the_anchor_follows_the_models_that_it_has_pulled() -> None:
    left, problem = solve(OverlapLocalSGD, OverlapLocalSGDHyper(3, pull=0.4, momentum=0.5))
    model = start(problem)
    anchor, velocity = model[0], np.zeros_like(model)
    for version in range(1, 12):
        model = 0.6 * trained(problem, model, 3) + 0.4 * anchor
        velocity = 0.5 * velocity + model - anchor
        anchor = (anchor + velocity).mean(axis=0)  # arrives while the next steps are taken
        np.testing.assert_allclose(own_models(left, version), model, rtol=0, atol=2e-5)


@pytest.mark.parametrize(("compensation", "momentum"), [(0.0, 0.0), (0.5, 0.3)])
def test_a_late_change_is_corrected_and_followed_with_momentum(compensation: float, momentum: float) -> None:
    left, problem = solve(OverlapFedAvg, OverlapFedAvgHyper(3, compensation, momentum))
    before = model = problem.initial.astype(np.float64)
    velocity = np.zeros_like(model)
    for version in range(1, 12):
        changes = before - trained(problem, np.tile(before, (4, 1)), 3)
        late = changes.mean(axis=0)
        change = late + compensation * (model - before) * (changes**2).mean(axis=0)
        velocity = momentum * (velocity + change - late) + change
        before, model = model, model - velocity
        np.testing.assert_allclose(models(left, "server")[version], model, rtol=0, atol=5e-5)


@pytest.mark.parametrize("kind", [DGA, OverlapLocalSGD, OverlapFedAvg])
def test_nobody_waits_unless_messages_take_longer_than_local_steps(kind: type[Algorithm]) -> None:
    """Steps of 20 ms. A round trip takes 40 ms, and six hops around a ring 120 ms, both and a bit for the bytes. The
    first messages also set up connections.
    """
    waits = {}
    for steps in (1, 8):
        left, _ = solve(kind, kind.Hyper(steps), horizon=2.0)
        computing = [span for span in left.spans if (span["node"], span["phase"]) == ("w2", "compute")]
        waits[steps] = [later["start"] - span["end"] for span, later in pairwise(computing)][4:]
    assert max(waits[8]) == 0 < max(waits[1])
