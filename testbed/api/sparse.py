"""Selected entries of a vector, for messages that leave the rest out.

The plain form is all indices, then all values: an even number of float32. The compact form has an odd number, by which
it is told apart, and is sorted by index:

    2 x chunks + rounded, 4 bytes | entries in each chunk of 4,096, 2 bytes each
    | places in their chunk, 12 bits each, two in 3 bytes | values

Values are float32, or have 2 bits: four float32 for each 1,024 of them, then for each a code that chooses one of these.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Literal

import numpy as np
import numpy.typing as npt

from testbed.api.datatypes import Vector
from testbed.api.quantisation import joined

CHUNK = 4096
_BLOCK = 1024
"""values that share four means."""
Indices = npt.NDArray[np.integer]
Bytes = npt.NDArray[np.uint8]


def sparse_vector(indices: Indices, values: Vector, *, bits: int | None = None) -> Vector:
    """Pack selected entries of a vector for a message: 4 bytes for each index and 4 for each value.

    With `bits`, 2 or 32 for a value, an index takes 12, and 2 bytes more for each 4,096 entries of the whole
    vector: 32 keeps values as they are. 2 rounds them to one of four, for each 1,024 values anew: they are sorted into
    four bins around their mean, the inner two 1.5 standard deviations wide, and come back as the mean of their bin.
    """
    if len(indices) != len(values):
        raise ValueError(f"{len(indices)} indices for {len(values)} values")
    if bits is None:
        return np.concatenate([indices.astype("<i4").view("<f4"), values.astype("<f4")])
    if bits not in (2, 32):
        raise ValueError(f"values of a sparse vector have 2 or 32 bits, not {bits}")
    order = np.argsort(indices, kind="stable")
    indices, values = indices[order], values[order].astype("<f4")
    counts = np.bincount(indices // CHUNK)
    head = np.array([2 * len(counts) + (bits == 2)], "<u4")
    pieces = [head, counts.astype("<u2"), _places(indices % CHUNK), *(_rounded(values) if bits == 2 else [values])]
    message = b"".join(piece.tobytes() for piece in pieces)
    words = -(-len(message) // 4) | 1
    return np.frombuffer(bytearray(message.ljust(4 * words, b"\0")), np.float32)


def count_sparse_bytes(count: int, size: int, *, bits: int | None = None) -> int:
    """Return the size in bytes of a `sparse_vector` of `count` entries that are spread over `size` values."""
    if bits is None:
        return 8 * count
    values = 16 * -(-count // _BLOCK) + -(-count // 4) if bits == 2 else 4 * count
    total = 4 + 2 * -(-size // CHUNK) + 3 * -(-count // 2) + values
    return 4 * (-(-total // 4) | 1)


def count_largest(size: int, count: int, chunk: int = CHUNK) -> int:
    """Return the number of indices that `largest` selects from `size` values."""
    return size // chunk * min(count, chunk) + min(count, size % chunk)


def split_sparse(packed: Vector) -> tuple[npt.NDArray[np.int32], Vector]:
    """Return the indices and values packed by `sparse_vector`; if it was given `bits`, in the order of indices."""
    if len(packed) % 2 == 0:
        half = len(packed) // 2
        return packed[:half].view("<i4"), packed[half:]
    message = packed.view(np.uint8)
    chunks, rounded = divmod(int(packed[:1].view("<u4")[0]), 2)
    end = 4 + 2 * chunks
    counts = message[4:end].view("<u2")
    number = int(counts.sum())
    begin, end = end, end + 3 * -(-number // 2)
    indices = np.repeat(np.arange(chunks, dtype=np.int32) * CHUNK, counts) + _read_places(message[begin:end], number)
    rest = message[end:].copy()
    return indices, _read_rounded(rest, number) if rounded else rest[: 4 * number].view("<f4")


def largest(vector: Vector, count: int, chunk: int = CHUNK) -> Indices:
    """Return the indices of the `count` numbers of largest magnitude in each chunk of a vector, in ascending order.

    The last chunk may be shorter; if it has fewer numbers, all of them count.
    """
    magnitudes, whole = np.abs(vector), len(vector) // chunk * chunk
    chosen = [np.empty(0, np.intp)]
    for first, last in ((0, whole), (whole, len(vector))):
        if last > first:
            rows = magnitudes[first:last].reshape(-1, chunk if last == whole else last - whole)
            width = rows.shape[1]
            left_out = max(width - count, 0)
            places = np.argpartition(rows, min(left_out, width - 1), axis=1)[:, left_out:]
            chosen.append((places + np.arange(first, last, width)[:, None]).reshape(-1))
    return np.sort(np.concatenate(chosen))


def sparse_mean(messages: Sequence[Vector], size: int, *, of: Literal["all", "senders"] = "all") -> Vector:
    """Return the mean of some vectors of `size` numbers that `sparse_vector` has packed.

    What one leaves out counts as 0 in the mean of all, and not at all in that of an entry's senders.
    """
    total, senders = np.zeros(size, np.float32), np.zeros(size, np.float32)
    for message in messages:
        indices, values = split_sparse(message)
        total[indices] += values
        senders[indices] += 1
    return total / (np.maximum(senders, 1) if of == "senders" else np.float32(len(messages)))


def _places(places: Indices) -> Bytes:
    """Pack numbers below 4,096, two in 3 bytes."""
    first, second = np.append(places, [0] * (len(places) % 2)).astype(np.uint16).reshape(-1, 2).T
    return np.stack([first & 255, first >> 8 | (second & 15) << 4, second >> 4], axis=1).astype(np.uint8)


def _read_places(packed: Bytes, number: int) -> npt.NDArray[np.int32]:
    low, middle, high = packed.reshape(-1, 3).astype(np.int32).T
    return np.stack([low | (middle & 15) << 8, middle >> 4 | high << 4], axis=1).reshape(-1)[:number]


def _rounded(values: Vector) -> tuple[Vector, Bytes]:
    """Return the means of the four bins of each block, and the values' codes."""
    block = np.arange(len(values)) // _BLOCK
    sizes = np.bincount(block)
    with np.errstate(invalid="ignore"):  # what is not finite makes its whole block so
        centred = values - (np.bincount(block, values) / sizes)[block]
        edge = 1.5 * np.sqrt(np.bincount(block, centred**2) / sizes)[block]
    codes = (centred > -edge).astype(np.uint8) + (centred > 0) + (centred > edge)
    bins = 4 * block + codes
    means = np.bincount(bins, values, 4 * len(sizes)) / np.maximum(np.bincount(bins, minlength=4 * len(sizes)), 1)
    return means.astype("<f4"), joined(codes, 2)


def _read_rounded(packed: Bytes, number: int) -> Vector:
    end = 16 * -(-number // _BLOCK)
    codes = (packed[end:, None] >> np.arange(0, 8, 2, dtype=np.uint8) & 3).reshape(-1)[:number]
    means: Vector = packed[:end].view("<f4")
    return means[np.arange(number) // _BLOCK * 4 + codes]
