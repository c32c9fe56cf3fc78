"""Mini-batches from the data of all workers, for an algorithm with the trait `pools_data`."""

from collections.abc import Sequence
from functools import cached_property

import numpy as np

from testbed.spec.rng import RngStream, make_rng
from testbed.spec.run import EQUAL, Workload
from testbed.workload.datasets.base import Array
from testbed.workload.partition.iid_sampling import BatchSampler, Indices


class PooledSampler:
    """Infinite stream of the indices of all shards. As in `BatchSampler`, any process can compute any part of it.

    By default, it reshuffles their union every epoch. With equal weights, the shards supply one sample each in turn.
    Samplers with different values of `stream` are independent.
    """

    def __init__(
        self, shards: Sequence[Indices], workload: Workload, seed: int, stream: int, weights: Array | None = None
    ) -> None:
        self._weights = weights
        self._shards = shards
        self._workload = workload
        self._seed = seed
        self._stream = stream

    @cached_property
    def _sources(self) -> list[BatchSampler]:
        shards = self._shards
        if self._workload.weighting != EQUAL:
            shards = [np.sort(np.concatenate(shards))]
        first_rank = self._stream * len(shards)
        order = make_rng(self._seed, RngStream.ORDER).permutation(len(shards))  # adjacent workers often have like data
        size = self._workload.batch_size
        return [BatchSampler(shards[i], size, self._seed, first_rank + i, self._weights) for i in order.tolist()]

    def take(self, position: int, count: int) -> Indices:
        """Return `count` sample indices, starting at `position` in the stream."""
        num_sources = len(self._sources)
        batch = np.empty(count, np.int64)
        for offset in range(min(count, num_sources)):
            own_position, source = divmod(position + offset, num_sources)
            share = batch[offset::num_sources]
            share[:] = self._sources[source].take(own_position, len(share))
        return batch
