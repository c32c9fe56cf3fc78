"""Random streams, the iid split, and the order of a worker's mini-batches. Pure functions of the seed."""

from __future__ import annotations

from functools import lru_cache
from typing import TypeAlias

import numpy as np
import numpy.typing as npt

from testbed.spec.purpose import Purpose
from testbed.spec.rng import stream

Indices: TypeAlias = npt.NDArray[np.int64]


def jitter_stream(seed: int, rank: int) -> np.random.Generator:
    """Random stream for the jitter of a worker's step times."""
    return stream(seed, Purpose.JITTER, rank)


def node_stream(seed: int, number: int) -> np.random.Generator:
    """Random stream that an algorithm uses on one node."""
    return stream(seed, Purpose.NODE, number)


def iid(labels: npt.NDArray[np.uint8], workers: int, seed: int) -> list[Indices]:
    """Split samples randomly into parts whose sizes differ by one at most."""
    return [np.sort(part) for part in np.array_split(stream(seed, Purpose.SPLIT).permutation(len(labels)), workers)]


class Batches:
    """A worker's endless stream of mini-batches: its samples, shuffled anew for each epoch.

    Batch `k` is a function of seed, rank and `k` alone, so any process may compute it.
    A batch at the end of an epoch is filled up from the next one.
    """

    def __init__(self, part: Indices, batch: int, seed: int, rank: int) -> None:
        self._part, self._batch, self._seed, self._rank = part, batch, seed, rank
        self._epoch = lru_cache(maxsize=2)(self._shuffled)

    def _shuffled(self, epoch: int) -> Indices:
        return stream(self._seed, Purpose.ORDER, self._rank, epoch).permutation(self._part)

    def __getitem__(self, number: int) -> Indices:
        """Sample numbers of batch `number`, from 0."""
        return self.take(number * self._batch, self._batch)

    def take(self, first: int, need: int) -> Indices:
        """The next `need` sample numbers of the stream after skipping `first`."""
        size = len(self._part)
        taken: list[Indices] = []
        while need:
            epoch, offset = divmod(first, size)
            piece = self._epoch(epoch)[offset : offset + need]
            taken.append(piece)
            need -= len(piece)
            first += len(piece)
        return np.concatenate(taken)
