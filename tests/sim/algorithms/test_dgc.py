"""Tests for DGC and GMC."""

from typing import Literal

import numpy as np
import pytest

from algorithms.dgc import DGC
from algorithms.dgc import Hyper as DGCHyper
from tests.support.quadratic import WORKLOAD, Quadratic, Reference, get_models, solve

LR, BETA = WORKLOAD.lr, 0.5


def sparsify(vector: Reference, count: int) -> Reference:
    """Zero all but the `count` entries of largest magnitude."""
    return np.where(np.abs(vector) >= np.sort(np.abs(vector))[-count], vector, 0)


def test_error_feedback_and_momentum_masking() -> None:
    result, problem = solve(DGC, DGCHyper(0.1, beta=BETA), horizon=3.0)
    x, momentum, residual = problem.initial.astype(np.float64), np.zeros((4, 650)), np.zeros((4, 650))
    for step in range(1, 12):
        momentum = BETA * momentum + [problem.exact_grad(x, rank) for rank in range(4)]
        residual += momentum
        sent = np.array([sparsify(local, 65) for local in residual])
        residual, momentum = residual - sent, np.where(sent == 0, momentum, 0)
        x = x - LR * sent.mean(axis=0)
        np.testing.assert_allclose(get_models(result, "w1")[step], x, rtol=0, atol=2e-5)


def test_global_momentum_matches_reference() -> None:
    """p = u + g - b / e (x - x_prev);  u = p - top-k(p)."""
    result, problem = solve(DGC, DGCHyper(0.1, momentum="global", beta=BETA), horizon=3.0)
    x = before = problem.initial.astype(np.float64)
    residual = np.zeros((4, 650))
    for step in range(1, 12):
        residual += [problem.exact_grad(x, rank) - BETA / LR * (x - before) for rank in range(4)]
        sent = np.array([sparsify(local, 65) for local in residual])
        residual -= sent
        before, x = x, x - LR * sent.mean(axis=0)
        np.testing.assert_allclose(get_models(result, "w1")[step], x, rtol=0, atol=2e-5)


def test_dense_global_momentum_is_heavy_ball() -> None:
    result, problem = solve(DGC, DGCHyper(1.0, momentum="global", beta=BETA), horizon=4.0)
    x = problem.initial.astype(np.float64)
    velocity = np.zeros_like(x)
    for step in range(1, 20):
        velocity = BETA * velocity + problem.mean_grad(x)
        x = x - LR * velocity
        np.testing.assert_allclose(get_models(result, "w1")[step], x, rtol=0, atol=1e-5)


@pytest.mark.exhaustive
def test_global_momentum_reduces_non_iid_bias() -> None:
    """Reproduces the main claim of the GMC paper."""
    problem, error = Quadratic(4, curvature=(0.5, 1.5)), {}
    optimum = (problem.curvature * problem.optimum).sum(axis=0) / problem.curvature.sum(axis=0)
    modes: tuple[Literal["local", "global"], ...] = ("local", "global")
    for mode in modes:
        result, _ = solve(DGC, DGCHyper(0.25, momentum=mode), problem=problem, horizon=13.0)
        error[mode] = np.sqrt(np.mean((get_models(result, "w1")[150] - optimum) ** 2))
    assert error["global"] < error["local"] / 1.5


def test_density_decays_during_warm_up() -> None:
    """Reaching 0.1 in 4 steps is a factor of 0.56 per step. An entry takes 5.5 bytes."""
    result, _ = solve(DGC, DGCHyper(0.1, warm_up=4), workers=2, horizon=1.0)
    sizes = [row["bytes"] for row in result.messages if row["source"] == "w1"][:7]
    entries = [650 * 0.1**0.25, 650 * 0.1**0.5, 650 * 0.1**0.75, *[65] * 4]
    assert sizes == pytest.approx([5.5 * count + 64 for count in entries], abs=16)
