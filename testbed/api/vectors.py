"""Operations on flat vectors that several algorithms need."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import accumulate, pairwise
from typing import Literal

import numpy as np
import numpy.typing as npt

from testbed.api.datatypes import Tensor, Vector


def weighted_mean(vectors: Sequence[Vector], weights: Sequence[float] | None = None) -> Vector:
    """Return the mean of vectors, optionally weighted; summed in the order given, so it is reproducible bit for bit.

    Weights need not sum to one. ValueError if there is nothing to average or the weights sum to 0.
    """
    shares = [1.0] * len(vectors) if weights is None else list(weights)
    total = sum(shares)
    if len(shares) != len(vectors) or total <= 0:
        raise ValueError(f"cannot average {len(vectors)} vectors with weights {shares}")
    mean = np.multiply(vectors[0], np.float32(shares[0] / total))
    for vector, share in zip(vectors[1:], shares[1:], strict=True):
        mean += vector * np.float32(share / total)
    return mean


def parts(length: int, count: int) -> list[slice]:
    """Split `length` entries into `count` contiguous parts whose lengths differ by at most one.

    The longer ones come first; with more parts than entries the last ones are empty.
    """
    short, longer = divmod(length, count)
    bounds = [short * i + min(i, longer) for i in range(count + 1)]
    return [slice(first, last) for first, last in pairwise(bounds)]


def shares(speeds: Sequence[float], total: int) -> list[int]:
    """Divide `total` into whole numbers that are as proportional to `speeds` as possible, and at least 1.

    ValueError if there are fewer than speeds, or if a speed is not positive.
    """
    if total < len(speeds) or not all(0 < speed < np.inf for speed in speeds):
        raise ValueError(f"cannot divide {total} into shares for the speeds {list(speeds)}")
    exact = total * np.array(speeds) / sum(speeds)
    found = np.maximum(exact.astype(int), 1)
    missing = total - int(found.sum())
    found[np.argsort(found - exact, kind="stable")[: max(missing, 0)]] += 1  # to those that lack most
    for _ in range(-missing):
        found[np.argmax(np.where(found > 1, found - exact, -np.inf))] -= 1
    return [int(share) for share in found]


def fragments(
    tensors: Sequence[Tensor],
    count: int,
    how: Literal["strided", "balanced"] = "strided",
    *,
    like: Sequence[Tensor] | None = None,
) -> list[npt.NDArray[np.int64]]:
    """Share a model's tensors out to `count` fragments, and return the indices of each one's numbers.

    Strided: fragment p has the tensors p, p + count, p + 2 count, ... Balanced: the largest tensor goes first, each to
    the fragment that is the lightest so far. With more fragments than tensors, some are empty.

    If `like` is the layout of another model, usually `node.payload_tensors`, that model is fragmented instead, and the
    flat vector is cut into contiguous ranges with the same proportions.
    """
    if like is not None and [tensor.shape for tensor in like] != [tensor.shape for tensor in tensors]:
        sizes = count_fragment_values(like, count, how)
        lengths = iter(shares([size for size in sizes if size], tensors[-1].stop))
        bounds = accumulate((next(lengths) if size else 0 for size in sizes), initial=0)
        return [np.arange(start, stop) for start, stop in pairwise(bounds)]
    ranges = [[np.arange(tensor.start, tensor.stop) for tensor in share] for share in _group(tensors, count, how)]
    return [np.sort(np.concatenate(share or [np.arange(0)])) for share in ranges]


def count_fragment_values(
    tensors: Sequence[Tensor], count: int, how: Literal["strided", "balanced"] = "strided"
) -> list[int]:
    """Return the length of each of `fragments(tensors, count, how)` without building their indices."""
    return [sum(tensor.stop - tensor.start for tensor in group) for group in _group(tensors, count, how)]


def _group(tensors: Sequence[Tensor], count: int, how: str) -> list[list[Tensor]]:
    groups: list[list[Tensor]] = [[] for _ in range(count)]
    if how == "strided":
        groups = [list(tensors[first::count]) for first in range(count)]
    elif how == "balanced":
        weights = [0] * count
        for tensor in sorted(tensors, key=lambda one: one.start - one.stop):
            lightest = weights.index(min(weights))
            groups[lightest].append(tensor)
            weights[lightest] += tensor.stop - tensor.start
    else:
        raise ValueError(f'fragments are "strided" or "balanced", not {how!r}')
    return groups
