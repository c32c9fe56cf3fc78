"""Vectors with a few bits a number: their length, how far off they come back, and what becomes of awkward ones."""

from __future__ import annotations

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from testbed.api import Vector, packed, unpacked


def vectors(size: int, seed: int) -> Vector:
    """Of very different magnitudes from block to block."""
    rng = np.random.default_rng(seed)
    return (rng.normal(size=size) * 10.0 ** (np.arange(size) // 8 % 30 - 15)).astype(np.float32)


def test_codes_and_scale_are_those_worked_out_by_hand() -> None:
    """4 bits: 7, -3, 0 and 1 of 7 are the codes 14, 4, 7 and 8, two to a byte; then 7.0 as float32."""
    message = packed(np.array([7, -3.4, 0, 0.6], np.float32), bits=4)
    assert message.tobytes().hex() == "4e870000" + "0000e040"
    np.testing.assert_allclose(unpacked(message, 4, bits=4), [7, -3, 0, 1], rtol=1e-6)
    # 1 bit: signs 1, 0, 1, 1 from the lowest bit, and (7 + 3.4 + 0 + 0.6) / 4 = 2.75
    message = packed(np.array([7, -3.4, 0, 0.6], np.float32), bits=1)
    assert message.tobytes()[:4] == bytes([0b1101, 0, 0, 0])
    assert unpacked(message, 4, bits=1) == pytest.approx([2.75, -2.75, 2.75, 2.75])


@given(st.sampled_from([1, 2, 4, 8]), st.integers(0, 3000), st.sampled_from([8, 24, 1024]), st.integers(0, 99))
def test_numbers_come_back_at_most_half_a_bin_off(bits: int, size: int, block: int, seed: int) -> None:
    vector = vectors(size, seed)
    message = packed(vector, bits, block)
    assert message.nbytes == 4 * (-(-size * bits // 32) + -(-size // block))
    back = unpacked(message, size, bits, block)
    for start in range(0, size, block):
        one, other = vector[start : start + block], back[start : start + block]
        if bits > 1:
            largest = float(np.abs(one).max())
            assert np.abs(one - other).max() <= largest / (2**bits - 2) * (1 + 1e-5)
        else:
            assert np.array_equal(np.sign(other), np.sign(one))
            assert np.abs(other) == pytest.approx(np.abs(one.astype(np.float64)).mean(), rel=1e-6)
    assert packed(back, bits, block).tobytes() == message.tobytes()  # rounded once, rounded for good


@pytest.mark.parametrize("bits", [1, 2, 4, 8])
def test_zeros_stay_and_what_is_not_finite_makes_its_block_nan(bits: int) -> None:
    """So that the next gradient reports it, as it does for whole vectors."""
    vector = np.ones(48, np.float32)
    vector[:8], vector[17], vector[30], vector[32:40] = 0, np.inf, np.nan, 1e-45  # the smallest number there is
    back = unpacked(packed(vector, bits, block=8), 48, bits, block=8)
    assert back[:16].tolist() == [0] * 8 + [1] * 8
    assert np.isnan(back[16:32]).all()
    assert np.array_equal(back[32:], vector[32:])


def test_what_does_not_fit_is_refused() -> None:
    with pytest.raises(ValueError, match="cannot pack 3 bits a number in blocks of 1024"):
        packed(np.ones(4, np.float32), bits=3)
    with pytest.raises(ValueError, match="in blocks of 10"):
        packed(np.ones(4, np.float32), bits=4, block=10)
    with pytest.raises(
        ValueError, match="100 numbers of 4 bits in blocks of 1024 make a message of 14 float32, not of 8"
    ):
        unpacked(packed(np.ones(100, np.float32), bits=2), 100, bits=4)
