"""Tests for top-k selection and sparse vector encoding."""

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from testbed.api import decode_sparse, sparse_mean, sparse_vector, top_k


def test_plain_format_round_trip() -> None:
    message = sparse_vector(np.array([70_000, 3]), np.array([0.5, -2], np.float32))
    assert message.tobytes() == np.array([70_000, 3], "<i4").tobytes() + np.array([0.5, -2], "<f4").tobytes()
    indices, values = decode_sparse(message)
    assert (indices.tolist(), values.tolist()) == ([70_000, 3], [0.5, -2])


@given(st.integers(1, 50_000), st.floats(0, 1), st.integers(0, 99), st.sampled_from([2, 32]))
def test_compact_format_round_trip(size: int, density: float, seed: int, bits: int) -> None:
    rng = np.random.default_rng(seed)
    selected = rng.permutation(size)[: round(density * size)]
    vector = rng.normal(size=size).astype(np.float32)
    message = sparse_vector(selected, vector[selected], bits=bits)
    indices, values = decode_sparse(message)
    assert np.array_equal(indices, np.sort(selected)) and indices.dtype == np.int32
    if bits == 32:
        assert np.array_equal(values, vector[indices])
    else:  # decoding to bin means preserves the block sum
        assert len(np.unique(values)) <= 4 * -(-len(selected) // 1024)
        for start in range(0, len(selected), 1024):
            block = slice(start, start + 1024)
            assert values[block].sum() == pytest.approx(vector[indices][block].sum(), abs=1e-2)


def test_compact_format_size() -> None:
    """Per chunk: 96 bytes of offsets, 16 of codes and 2 for the count. Codebooks take 16 bytes and the header 4."""
    selected = (np.arange(100)[:, None] * 4096 + np.arange(64) * 64).reshape(-1)
    message = sparse_vector(selected, np.ones(6400, np.float32), bits=2)
    expected = 100 * (96 + 16 + 2) + 7 * 16 + 4
    assert expected == 11_516 and message.nbytes == expected  # 2,879 float32, an odd number
    assert message.nbytes / 409_600 == pytest.approx(64 * 14 / 8 / 4096, rel=0.03)  # 0.027 bytes a parameter


def test_two_bit_values_decode_to_bin_means() -> None:
    """The standard deviation is sqrt((10 + 200) / 12) = 4.18, so the outer bins start 6.27 from the mean."""
    values = np.array([-1.5, -0.5, -1, -1, -1, 0.5, 1.5, 1, 1, 1, 10, -10], np.float32)
    _, decoded = decode_sparse(sparse_vector(np.arange(12), values, bits=2))
    assert decoded.tolist() == [-1] * 5 + [1] * 5 + [10, -10]


def test_edge_cases() -> None:
    for bits in (2, 32):
        indices, values = decode_sparse(sparse_vector(np.arange(0), np.zeros(0, np.float32), bits=bits))
        assert len(indices) == len(values) == 0
        indices, values = decode_sparse(sparse_vector(np.array([9_999_999]), np.array([0.1], np.float32), bits=bits))
        assert indices.tolist() == [9_999_999] and values.tolist() == [np.float32(0.1)]
    vector = np.ones(2048, np.float32)
    vector[5], vector[1500] = np.nan, 3
    _, values = decode_sparse(sparse_vector(np.arange(2048), vector, bits=2))
    assert np.isnan(values[:1024]).all()  # NaN propagates, so divergence is detected
    assert values[1500] == 3 and np.isfinite(values[1024:]).all()
    with pytest.raises(ValueError, match="expected 2 or 32, got 4"):
        sparse_vector(np.arange(2048), vector, bits=4)
    with pytest.raises(ValueError, match="3 indices for 2048 values"):
        sparse_vector(np.arange(3), vector)


@pytest.mark.parametrize(("count", "expected"), [(1, [2, 4, 6]), (2, [0, 2, 3, 4, 6]), (5, [0, 1, 2, 3, 4, 5, 6])])
def test_top_k_per_chunk(count: int, expected: list[int]) -> None:
    vector = np.array([3, 0, -5, 1, 2, -0.5, 7], np.float32)  # chunks of 3, 3 and 1
    assert top_k(vector, count, chunk=3).tolist() == expected


def test_top_k_empty_selection() -> None:
    assert top_k(np.zeros(5, np.float32), 0).tolist() == top_k(np.zeros(0, np.float32), 3).tolist() == []


def test_sparse_mean() -> None:
    messages = [
        sparse_vector(np.array(indices), np.array(values, np.float32))
        for indices, values in (([0, 2], [4, 2]), ([2], [6]))
    ]
    assert sparse_mean(messages, 4).tolist() == [2, 0, 4, 0]
    assert sparse_mean(messages, 4, of="senders").tolist() == [4, 0, 4, 0]
