"""Selected entries of a vector in a message: both forms come back, and the compact one has the bytes that it should."""

from __future__ import annotations

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from testbed.api import largest, sparse_mean, sparse_vector, split_sparse


def test_the_plain_form_keeps_the_order_and_takes_eight_bytes_an_entry() -> None:
    message = sparse_vector(np.array([70_000, 3]), np.array([0.5, -2], np.float32))
    assert message.tobytes() == np.array([70_000, 3], "<i4").tobytes() + np.array([0.5, -2], "<f4").tobytes()
    indices, values = split_sparse(message)
    assert (indices.tolist(), values.tolist()) == ([70_000, 3], [0.5, -2])


@given(st.integers(1, 50_000), st.floats(0, 1), st.integers(0, 99), st.sampled_from([2, 32]))
def test_the_compact_form_comes_back_sorted(size: int, share: float, seed: int, bits: int) -> None:
    rng = np.random.default_rng(seed)
    chosen = rng.permutation(size)[: round(share * size)]
    vector = rng.normal(size=size).astype(np.float32)
    message = sparse_vector(chosen, vector[chosen], bits=bits)
    indices, values = split_sparse(message)
    assert np.array_equal(indices, np.sort(chosen)) and indices.dtype == np.int32
    if bits == 32:
        assert np.array_equal(values, vector[indices])
    else:  # each bin comes back as its mean, so sums stay
        assert len(np.unique(values)) <= 4 * -(-len(chosen) // 1024)
        for start in range(0, len(chosen), 1024):
            block = slice(start, start + 1024)
            assert values[block].sum() == pytest.approx(vector[indices][block].sum(), abs=1e-2)


def test_sixty_four_of_each_chunk_take_fourteen_bits_an_entry() -> None:
    """100 chunks: 96 bytes of places, 16 of values and 2 for their number; 16 for each 1,024 values; 4 at the start."""
    chosen = (np.arange(100)[:, None] * 4096 + np.arange(64) * 64).reshape(-1)
    message = sparse_vector(chosen, np.ones(6400, np.float32), bits=2)
    whole = 100 * (96 + 16 + 2) + 7 * 16 + 4
    assert whole == 11_516 and message.nbytes == whole  # 2,879 float32, an odd number
    assert message.nbytes / 409_600 == pytest.approx(64 * 14 / 8 / 4096, rel=0.03)  # 0.027 bytes a parameter


def test_values_are_rounded_to_the_means_of_four_bins() -> None:
    """Their standard deviation is the root of (10 + 200) / 12, 4.18, so the outer bins begin 6.27 off the mean."""
    values = np.array([-1.5, -0.5, -1, -1, -1, 0.5, 1.5, 1, 1, 1, 10, -10], np.float32)
    _, back = split_sparse(sparse_vector(np.arange(12), values, bits=2))
    assert back.tolist() == [-1] * 5 + [1] * 5 + [10, -10]


def test_awkward_values_and_lengths() -> None:
    for bits in (2, 32):
        indices, values = split_sparse(sparse_vector(np.arange(0), np.zeros(0, np.float32), bits=bits))
        assert len(indices) == len(values) == 0
        indices, values = split_sparse(sparse_vector(np.array([9_999_999]), np.array([0.1], np.float32), bits=bits))
        assert indices.tolist() == [9_999_999] and values.tolist() == [np.float32(0.1)]
    many = np.ones(2048, np.float32)
    many[5], many[1500] = np.nan, 3
    _, values = split_sparse(sparse_vector(np.arange(2048), many, bits=2))
    assert np.isnan(values[:1024]).all()  # the next gradient reports it
    assert values[1500] == 3 and np.isfinite(values[1024:]).all()
    with pytest.raises(ValueError, match="2 or 32 bits, not 4"):
        sparse_vector(np.arange(2048), many, bits=4)
    with pytest.raises(ValueError, match="3 indices for 2048 values"):
        sparse_vector(np.arange(3), many)


@pytest.mark.parametrize(("count", "expected"), [(1, [2, 4, 6]), (2, [0, 2, 3, 4, 6]), (5, [0, 1, 2, 3, 4, 5, 6])])
def test_the_largest_of_each_chunk_are_found_in_order(count: int, expected: list[int]) -> None:
    vector = np.array([3, 0, -5, 1, 2, -0.5, 7], np.float32)  # chunks of 3, 3 and 1
    assert largest(vector, count, chunk=3).tolist() == expected


def test_nothing_is_found_among_nothing() -> None:
    assert largest(np.zeros(5, np.float32), 0).tolist() == largest(np.zeros(0, np.float32), 3).tolist() == []


def test_the_mean_of_sparse_vectors_counts_what_is_left_out_or_does_not() -> None:
    messages = [
        sparse_vector(np.array(indices), np.array(values, np.float32))
        for indices, values in (([0, 2], [4, 2]), ([2], [6]))
    ]
    assert sparse_mean(messages, 4).tolist() == [2, 0, 4, 0]
    assert sparse_mean(messages, 4, of="senders").tolist() == [4, 0, 4, 0]
