"""Seeded RNG streams, IID partitioning and mini-batch sampling."""

from functools import lru_cache

import numpy as np
import numpy.typing as npt

from testbed.spec.rng import RngStream, make_rng

type Indices = npt.NDArray[np.int64]


def make_jitter_rng(seed: int, rank: int) -> np.random.Generator:
    """Return the RNG for a worker's step time jitter."""
    return make_rng(seed, RngStream.JITTER, rank)


def make_node_rng(seed: int, index: int) -> np.random.Generator:
    """Return the RNG exposed to the algorithm as `node.rng`."""
    return make_rng(seed, RngStream.NODE, index)


def split_iid(labels: npt.NDArray[np.uint8], num_parts: int, seed: int) -> list[Indices]:
    """Split samples randomly into parts whose sizes differ by at most one."""
    return [
        np.sort(shard) for shard in np.array_split(make_rng(seed, RngStream.SPLIT).permutation(len(labels)), num_parts)
    ]


class BatchSampler:
    """Infinite stream of a worker's sample indices, reshuffled every epoch.

    Batch `k` depends only on the seed, the rank and `k`, so any process can compute it. Batches may span epochs.
    With `weights` for all samples of the dataset, an epoch is drawn with replacement, as by `WeightedRandomSampler`.
    """

    def __init__(
        self, shard: Indices, batch_size: int, seed: int, rank: int, weights: npt.NDArray[np.float32] | None = None
    ) -> None:
        self._shard, self._batch_size, self._seed, self._rank = shard, batch_size, seed, rank
        self._weights = weights
        self._get_epoch = lru_cache(maxsize=2)(self._draw_epoch)

    def _draw_epoch(self, epoch: int) -> Indices:
        rng = make_rng(self._seed, RngStream.ORDER, self._rank, epoch)
        if self._weights is None:
            return rng.permutation(self._shard)
        weights = self._weights[self._shard].astype(np.float64)
        if weights.min() == weights.max():
            return rng.permutation(self._shard)
        return rng.choice(self._shard, len(self._shard), p=weights / weights.sum())

    def __getitem__(self, index: int) -> Indices:
        """Return the sample indices of a batch."""
        return self.take(index * self._batch_size, self._batch_size)

    def take(self, position: int, count: int) -> Indices:
        """Return `count` sample indices, starting at `position` in the stream."""
        size = len(self._shard)
        chunks: list[Indices] = []
        while count:
            epoch, offset = divmod(position, size)
            chunk = self._get_epoch(epoch)[offset : offset + count]
            chunks.append(chunk)
            count -= len(chunk)
            position += len(chunk)
        return np.concatenate(chunks)
