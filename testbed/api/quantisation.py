"""Vectors with 1, 2, 4 or 8 bits a number, for messages that cost a fraction of the whole ones.

    codes, one after the other, filled up to 4 bytes | a float32 for each block: its scale

A block's scale s is its largest magnitude. A number v has the code round(L v / s), where L = 2^(bits - 1) - 1, and is
read as code / L * s. With 1 bit the code is the sign, and the scale the mean magnitude.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache

import numpy as np
import numpy.typing as npt

from testbed.api.datatypes import Vector
from testbed.api.vectors import parts

SIZES = (1, 2, 4, 8)
_PIECE = 1 << 16
"""numbers that are packed at a time, few enough for a processor's cache."""


def packed(vector: Vector, bits: int, block: int = 1024) -> Vector:
    """Round a vector to numbers of 1, 2, 4 or 8 bits, for a message; `unpacked` reads it.

    Each `block` numbers share a scale of 4 bytes. They come back at most half a bin off, which is their largest
    magnitude / (2^bits - 2); with 1 bit, as their sign times their mean magnitude. What has been rounded once stays as
    it is when it is packed again. A block with an infinite number or a NaN comes back as NaN.

    The result is bits, not numbers: send it, but do not compute with it.
    """
    codes, scales = _layout(len(vector), bits, block)
    message = np.zeros(codes + scales, np.float32)
    into, first = message[:codes].view(np.uint8), codes
    for piece, width in _pieces(len(vector), block):
        found, scale = _encoded(vector[piece].reshape(-1, width), bits)
        begin, end = piece.start * bits // 8, -(-piece.stop * bits // 8)
        into[begin:end] = joined(found.reshape(-1), bits)
        message[first : first + len(scale)] = scale
        first += len(scale)
    return message


def unpacked(message: Vector, size: int, bits: int, block: int = 1024) -> Vector:
    """Return the `size` numbers that `packed` has put into a message, with the same `bits` and `block`."""
    codes, scales = _layout(size, bits, block)
    if len(message) != codes + scales:
        raise ValueError(
            f"{size} numbers of {bits} bits in blocks of {block} make a message of {codes + scales} float32, "
            f"not of {len(message)}"
        )
    stream, first, levels = message[:codes].view(np.uint8), codes, _levels(bits)
    vector = np.empty(size, np.float32)
    for piece, width in _pieces(size, block):
        begin, end = piece.start * bits // 8, -(-piece.stop * bits // 8)
        read = levels.take(stream[begin:end], axis=0).reshape(-1)[: piece.stop - piece.start].reshape(-1, width)
        np.multiply(read, message[first : first + len(read), None], out=vector[piece].reshape(-1, width))
        first += len(read)
    return vector


def count_packed_bytes(size: int, bits: int, block: int = 1024) -> int:
    """Return the size in bytes of the message that `packed` makes of `size` values."""
    return 4 * sum(_layout(size, bits, block))


def rounded(vector: Vector, bits: int, members: int = 1) -> Vector:
    """Return what arrives of a vector that a group of so many members sums with `all_reduce(..., bits=bits)`.

    For error feedback: what is missing from it can be added to the next vector.
    """
    cuts = parts(len(vector), members)
    return np.concatenate([unpacked(packed(vector[cut], bits), cut.stop - cut.start, bits) for cut in cuts])


def _layout(size: int, bits: int, block: int) -> tuple[int, int]:
    """Return how many float32 the codes take, and how many scales there are."""
    if bits not in SIZES or block < 8 or block % 8:
        raise ValueError(
            f"cannot pack {bits} bits a number in blocks of {block}: 1, 2, 4 or 8 bits, blocks of 8, 16, ..."
        )
    return -(-size * bits // 32), -(-size // block)


def _pieces(size: int, block: int) -> Iterator[tuple[slice, int]]:
    """Cut a vector into pieces of whole blocks, and what is left, each with the length of its blocks."""
    whole, step = size // block * block, max(_PIECE // block, 1) * block
    for start in range(0, whole, step):
        yield slice(start, min(start + step, whole)), block
    if whole < size:
        yield slice(whole, size), size - whole


def _encoded(blocks: Vector, bits: int) -> tuple[npt.NDArray[np.uint8], Vector]:
    """Return the codes, counted from 0, and the scale of each row."""
    magnitudes = np.abs(blocks)
    scales = magnitudes.max(axis=1) if bits > 1 else magnitudes.mean(axis=1, dtype=np.float64).astype(np.float32)
    finite = np.isfinite(scales)
    if not finite.all():
        scales[~finite] = np.nan
        blocks = np.where(finite[:, None], blocks, np.float32(0))
    if bits == 1:
        return (blocks >= 0).view(np.uint8), scales
    largest = np.float32(2 ** (bits - 1) - 1)
    codes = blocks / np.where(scales > 0, scales, np.float32(1))[:, None]
    codes *= largest
    np.rint(codes, out=codes)
    codes += largest
    return codes.astype(np.uint8), scales


def joined(codes: npt.NDArray[np.uint8], bits: int) -> npt.NDArray[np.uint8]:
    """Put as many codes into a byte as it holds, the first one lowest."""
    each = 8 // bits
    if missing := -len(codes) % each:
        codes = np.append(codes, np.zeros(missing, np.uint8))
    columns = codes.reshape(-1, each)
    whole = columns[:, 0].copy()
    for place in range(1, each):
        whole |= columns[:, place] << (bits * place)
    return whole


@cache
def _levels(bits: int) -> Vector:
    """For each byte what its codes stand for, in units of the scale."""
    codes = np.arange(256)[:, None] >> np.arange(0, 8, bits) & (2**bits - 1)
    largest = 2 ** (bits - 1) - 1
    levels: Vector = ((codes - largest) / largest if largest else 2 * codes - 1).astype(np.float32)
    return levels
