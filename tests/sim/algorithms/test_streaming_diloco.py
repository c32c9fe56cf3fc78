"""Tests for Streaming DiLoCo."""

import numpy as np
import pytest

from algorithms.diloco import DiLoCo
from algorithms.diloco import Hyper as DiLoCoHyper
from algorithms.streaming_diloco import Hyper, StreamingDiLoCo
from tests.support.expected_traffic import count_header_bytes
from tests.support.quadratic import get_models, solve


def test_reduces_to_diloco() -> None:
    hyper = Hyper(local_steps=6, parts=1, delay=0, mixing=0.0, outer_lr=0.7)
    result, _ = solve(StreamingDiLoCo, hyper, horizon=3.0)
    baseline, _ = solve(DiLoCo, DiLoCoHyper(local_steps=6), horizon=3.0)
    history, expected = get_models(result, "w1"), get_models(baseline, "w1")
    assert len(history) > 4
    for version in (1, 2, 4):
        np.testing.assert_allclose(history[version], expected[version], rtol=1e-5, atol=1e-6)


def test_equal_fragments_alternate() -> None:
    # Each version updates half of the 650 parameters, although 640 of them belong to one tensor.
    result, _ = solve(StreamingDiLoCo, Hyper(local_steps=8, parts=2, delay=2), horizon=3.0)
    history = get_models(result, "w1")
    updated = [np.flatnonzero(history[version] != history[version + 1]) for version in (1, 2, 3)]
    assert [(indices.min(), indices.max()) for indices in updated] == [(325, 649), (0, 324), (325, 649)]


def test_mixing_of_one_ignores_global_model() -> None:
    # With a = 1 the global model is never merged, so after two rounds each worker has taken 16 purely local steps.
    result, problem = solve(StreamingDiLoCo, Hyper(local_steps=8, parts=1, delay=0, mixing=1.0, outer_momentum=0.0))
    first = problem.initial.astype(np.float64)
    local = [problem.run_local_sgd(first, rank, 16) for rank in range(4)]
    history = get_models(result, "w1")
    expected = history[1] - 0.4 * (history[1] - np.mean(local, axis=0))
    np.testing.assert_allclose(history[2], expected, rtol=1e-4, atol=1e-5)


def test_four_bit_size_and_error() -> None:
    """A fragment of 325 values has 4 shards of 81 or 82: 41 bytes padded to 44, plus a 4-byte scale."""
    result, problem = solve(StreamingDiLoCo, Hyper(local_steps=8, parts=2, delay=2, bits=4), horizon=3.0)
    baseline, _ = solve(StreamingDiLoCo, Hyper(local_steps=8, parts=2, delay=2), horizon=3.0)
    for version in (1, 2):
        rows = [row for row in result.messages if row["tag"].startswith(f"part {version}\0")]
        assert [row["bytes"] - count_header_bytes(row["tag"]) for row in rows] == [
            48
        ] * 24  # 2 (N - 1) messages per worker
    # Half a bin is 1/14 of the largest entry. The sum is quantised again, then scaled by the outer step.
    first = problem.initial.astype(np.float64)
    max_delta = max(np.abs(first - problem.run_local_sgd(first, rank, 4)).max() for rank in range(4))
    error = np.abs(get_models(result, "w1")[1] - get_models(baseline, "w1")[1]).max()
    assert 0 < error <= 0.4 * (1 + 0.9) * max_delta / 14 * (1 + 15 / 14)


def test_rejects_delay_beyond_interval() -> None:
    with pytest.raises(ValueError, match="must be less than local_steps / parts"):
        Hyper(local_steps=10, parts=2, delay=5)
