"""Tests for averaging and partitioning of flat vectors."""

from itertools import accumulate, pairwise

import numpy as np
import pytest

from testbed.api import Tensor, apportion, build_fragments, weighted_mean


def build_layout(*sizes: int) -> list[Tensor]:
    """Build a contiguous layout of tensors with the given sizes."""
    return [Tensor(str(start), (end - start,), start, end) for start, end in pairwise(accumulate(sizes, initial=0))]


def test_mean_of_identical_vectors() -> None:
    model = np.linspace(-1, 1, 101, dtype=np.float32)
    np.testing.assert_allclose(weighted_mean([model, model, model], [1, 2, 3]), model, rtol=0, atol=1e-7)


@pytest.mark.parametrize(("vectors", "weights"), [([], None), ([np.ones(2, np.float32)], [0.0])])
def test_mean_rejects_zero_total_weight(vectors: list[np.ndarray], weights: list[float] | None) -> None:
    with pytest.raises(ValueError, match="cannot average"):
        weighted_mean(vectors, weights)


def test_strided_fragments() -> None:
    fragments = build_fragments(build_layout(2, 3, 1, 2, 1), 2)
    assert [indices.tolist() for indices in fragments] == [[0, 1, 5, 8], [2, 3, 4, 6, 7]]


def test_balanced_fragments() -> None:
    """Greedy assignment gives 10 + 2 and 9 + 2 + 1."""
    fragments = build_fragments(build_layout(2, 9, 1, 10, 2), 2, "balanced")
    assert [len(indices) for indices in fragments] == [12, 12]
    assert fragments[0].tolist() == [*range(12, 24)]  # the 10 and the last 2
    assert fragments[1].tolist() == [*range(12)]


@pytest.mark.parametrize("strategy", ["strided", "balanced"])
def test_fragments_partition_model(strategy: str) -> None:
    for count in (1, 3, 9):
        fragments = build_fragments(build_layout(5, 1, 8, 3, 3), count, strategy)  # type: ignore[arg-type]
        assert len(fragments) == count and np.sort(np.concatenate(fragments)).tolist() == [*range(20)]
    with pytest.raises(ValueError, match='"strided" or "balanced", got \'even\''):
        build_fragments(build_layout(1), 1, "even")  # type: ignore[arg-type]


def test_apportion_is_proportional() -> None:
    assert apportion([1, 1, 1, 4], 512) == [73, 73, 73, 293]  # exact quotas are 73.14 and 292.57
    assert apportion([2.0, 2.0], 7) == [4, 3]
    assert apportion([1, 1, 1], 3) == [1, 1, 1]


@pytest.mark.parametrize("speeds", [[1e-9, 1.0, 1.2], [1e-9, 1e-9, 1.0], [0.3, 0.5, 1000.0]])
def test_apportion_assigns_at_least_one(speeds: list[float]) -> None:
    counts = apportion(speeds, 10)
    assert min(counts) == 1 and sum(counts) == 10
    assert counts == sorted(counts)  # monotonic in speed


@pytest.mark.parametrize(("speeds", "total"), [([1, 1], 1), ([0, 1], 5), ([float("inf"), 1], 5), ([float("nan")], 5)])
def test_apportion_rejects_invalid_input(speeds: list[float], total: int) -> None:
    with pytest.raises(ValueError, match=f"cannot divide {total} into positive integers"):
        apportion(speeds, total)
