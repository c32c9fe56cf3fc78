"""Weight decay, clipping and sampling in algorithms that have no counterpart in PyTorch."""

from typing import Any

import numpy as np
import pytest

from testbed.api import Vector
from testbed.engines.sim.trial import trial
from testbed.node.algorithm_loader import find_algorithm
from testbed.spec.run import AlgorithmConfig, Workload
from testbed.workload.objective import Objective
from tests.support.heterogeneous import NAMES, SETTINGS, VARIANTS

pytestmark = pytest.mark.exhaustive


def build_objective(**settings: Any) -> Objective:
    return Objective(Workload("digits", "softmax", batch_size=16, lr=0.1, **settings), workers=4, seed=1)


def build_flat_objective(optimiser: str) -> Objective:
    """Return an objective whose loss is constant, so that only weight decay (1% per step) moves the model."""
    objective = build_objective(optimiser=optimiser, weight_decay=0.1)
    objective._net.compute_gradient = lambda model, inputs, labels: (np.zeros_like(model), 1.0)
    return objective


def train(name: str, objective: Objective, **hyper: Any) -> dict[int, Vector]:
    cls = find_algorithm(AlgorithmConfig(name, name))
    result = trial(cls, cls.Hyper(**hyper), horizon=3.0, objective=objective, workload=objective.workload)
    return {snapshot.version: snapshot.model for snapshot in result.snapshots}


@pytest.mark.parametrize("variant", [*NAMES, *VARIANTS])
def test_no_algorithm_drops_decoupled_weight_decay(variant: str) -> None:
    name, hyper = VARIANTS.get(variant, (variant, SETTINGS.get(variant, {})))
    if name in ("fedasync", "fedprox"):
        hyper = {"proximal": 0.0}  # Adam would amplify the proximal term, the only gradient here
    elif name == "halos":
        hyper = {"merge_after": 2}
    objective = build_flat_objective("adamw")
    models = train(name, objective, **hyper)
    assert np.linalg.norm(models[max(models)]) < 0.99 * np.linalg.norm(objective.initial)


@pytest.mark.parametrize(
    ("name", "optimiser", "hyper"),
    [
        *[("demo", optimiser, {}) for optimiser in ("sgd", "adam", "adamw")],
        *[("dgc", "adamw", {"momentum": momentum}) for momentum in ("local", "global")],
        *[("scaffold", "adamw", {"local_steps": 3, "momentum": momentum}) for momentum in (0.0, 0.9)],
        *[
            ("dpsgd", "adamw", {"momentum": m})
            for m in ("local", "heavy-ball", "quasi-global", "decentlam", "tracking")
        ],
        ("dse_sgd", "adamw", {"local_steps": 3, "variance_reduction": True, "first_batch": 32}),
    ],
)
def test_decoupled_weight_decay_bypasses_momentum(name: str, optimiser: str, hyper: dict[str, Any]) -> None:
    objective = build_flat_objective(optimiser)
    expected = 0.99 ** (5 * hyper.get("local_steps", 1)) * objective.initial
    np.testing.assert_allclose(train(name, objective, **hyper)[5], expected, rtol=1e-4)


@pytest.mark.parametrize(("name", "hyper"), [("acco", {}), ("allreduce", {"bits": 4})])
def test_mean_gradient_is_clipped(name: str, hyper: dict[str, Any]) -> None:
    """A mean of separately clipped gradients would be shorter than the limit."""
    models = train(name, build_objective(clip=0.01), **hyper)
    assert np.linalg.norm(models[2] - models[1]) == pytest.approx(0.1 * 0.01, rel=1e-3)


def test_dgc_scales_local_clipping_threshold() -> None:
    unclipped = build_objective()
    gradients = [unclipped.gradient(unclipped.initial, rank, 0)[0].copy() for rank in range(4)]
    mean = np.mean([0.05 * gradient / np.linalg.norm(gradient) for gradient in gradients], axis=0)
    model = train("dgc", build_objective(clip=0.1), share=1.0)[1]
    np.testing.assert_allclose(model, unclipped.initial - 0.1 * mean, atol=1e-7)


@pytest.mark.parametrize("first_batch", [None, 250])
def test_dse_mvr_large_batches_have_no_duplicates(first_batch: int | None) -> None:
    objective, batches = build_objective(), []
    gradient_of = objective.compute_gradient
    objective.compute_gradient = lambda model, selected: batches.append(selected) or gradient_of(model, selected)
    train("dse_sgd", objective, local_steps=3, variance_reduction=True, first_batch=first_batch)
    large = [batch for batch in batches if len(batch) > 16]
    assert len(large) >= 12
    assert all(len(set(batch)) == len(batch) for batch in large)
