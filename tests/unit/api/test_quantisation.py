"""Tests for block-wise quantisation."""

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from testbed.api import Vector, dequantise, quantise


def make_vector(size: int, seed: int) -> Vector:
    """Generate a random vector whose magnitude varies widely between blocks."""
    rng = np.random.default_rng(seed)
    return (rng.normal(size=size) * 10.0 ** (np.arange(size) // 8 % 30 - 15)).astype(np.float32)


def test_wire_format() -> None:
    """With 4 bits, levels 7, -3, 0 and 1 have codes 14, 4, 7 and 8, two per byte, followed by the scale 7.0."""
    message = quantise(np.array([7, -3.4, 0, 0.6], np.float32), bits=4)
    assert message.tobytes().hex() == "4e870000" + "0000e040"
    np.testing.assert_allclose(dequantise(message, 4, bits=4), [7, -3, 0, 1], rtol=1e-6)
    # 1 bit: signs 1, 0, 1, 1 from the lowest bit, and (7 + 3.4 + 0 + 0.6) / 4 = 2.75
    message = quantise(np.array([7, -3.4, 0, 0.6], np.float32), bits=1)
    assert message.tobytes()[:4] == bytes([0b1101, 0, 0, 0])
    assert dequantise(message, 4, bits=1) == pytest.approx([2.75, -2.75, 2.75, 2.75])


@given(st.sampled_from([1, 2, 4, 8]), st.integers(0, 3000), st.sampled_from([8, 24, 1024]), st.integers(0, 99))
def test_round_trip_error_is_at_most_half_a_bin(bits: int, size: int, block: int, seed: int) -> None:
    vector = make_vector(size, seed)
    message = quantise(vector, bits, block)
    assert message.nbytes == 4 * (-(-size * bits // 32) + -(-size // block))
    decoded = dequantise(message, size, bits, block)
    for start in range(0, size, block):
        expected, actual = vector[start : start + block], decoded[start : start + block]
        if bits > 1:
            scale = float(np.abs(expected).max())
            assert np.abs(expected - actual).max() <= scale / (2**bits - 2) * (1 + 1e-5)
        else:
            assert np.array_equal(np.sign(actual), np.sign(expected))
            assert np.abs(actual) == pytest.approx(np.abs(expected.astype(np.float64)).mean(), rel=1e-6)
    assert quantise(decoded, bits, block).tobytes() == message.tobytes()  # idempotent


@pytest.mark.parametrize("bits", [1, 2, 4, 8])
def test_zero_and_non_finite_blocks(bits: int) -> None:
    """NaN must propagate so that divergence is detected, as it is without quantisation."""
    vector = np.ones(48, np.float32)
    vector[:8], vector[17], vector[30], vector[32:40] = 0, np.inf, np.nan, 1e-45  # smallest subnormal
    decoded = dequantise(quantise(vector, bits, block=8), 48, bits, block=8)
    assert decoded[:16].tolist() == [0] * 8 + [1] * 8
    assert np.isnan(decoded[16:32]).all()
    assert np.array_equal(decoded[32:], vector[32:])


def test_rejects_invalid_arguments() -> None:
    with pytest.raises(ValueError, match="got bits=3, block=1024"):
        quantise(np.ones(4, np.float32), bits=3)
    with pytest.raises(ValueError, match="block=10"):
        quantise(np.ones(4, np.float32), bits=4, block=10)
    with pytest.raises(ValueError, match="100 4-bit values in blocks of 1024: expected 14, got 8"):
        dequantise(quantise(np.ones(100, np.float32), bits=2), 100, bits=4)
