"""Assignment of training samples to workers."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
import numpy.typing as npt

from testbed.spec.rng import RngStream, make_rng
from testbed.spec.run import Workload
from testbed.workload.datasets.base import Dataset, get_class_labels
from testbed.workload.partition.iid_sampling import Indices
from testbed.workload.partition.non_iid import split_samples
from testbed.workload.validation import select_validation


def partition_dataset(workload: Workload, data: Dataset, sites: Sequence[int], seed: int) -> list[Indices]:
    """Return the sorted sample indices of each worker in rank order, excluding the validation split.

    `sites` holds each worker's site index. When partitioning by site, a site's part is divided evenly among its
    workers.

    Raises:
        ValueError: If a worker would have no samples.
    """
    if workload.partition_by == "worker":
        return _split_training_set(workload, data, len(sites), seed)
    site_ids = sorted(set(sites))
    shards: dict[int, Indices] = {}
    for site, shard in zip(site_ids, _split_training_set(workload, data, len(site_ids), seed), strict=True):
        ranks = [rank for rank, worker_site in enumerate(sites) if worker_site == site]
        shuffled = make_rng(seed, RngStream.SPLIT, 1, site).permutation(shard)
        shards |= dict(zip(ranks, map(np.sort, np.array_split(shuffled, len(ranks))), strict=True))
    if any(len(shard) == 0 for shard in shards.values()):
        raise ValueError("a site has fewer samples than workers; use fewer workers")
    return [shards[rank] for rank in range(len(sites))]


def _split_training_set(workload: Workload, data: Dataset, num_parts: int, seed: int) -> list[Indices]:
    indices = np.delete(np.arange(len(data.train_labels)), select_validation(workload, data, seed))
    if workload.partition == "natural":
        assert data.train_groups is not None  # ensured by `check_partition`
        shards = split_by_group(data.train_groups[indices], num_parts, seed)
    else:
        shards = split_samples(workload.partition, get_class_labels(data)[indices], num_parts, seed)
    return [indices[shard] for shard in shards]


def split_by_group(groups: npt.NDArray[np.int32], num_parts: int, seed: int) -> list[Indices]:
    """Split samples by group (e.g. speaker), such that group counts per part differ by at most one.

    This generalises LEAF (Caldas et al. 2018, arXiv:1812.01097), which has one group per client.
    """
    order = make_rng(seed, RngStream.SPLIT).permutation(np.unique(groups))
    return [np.flatnonzero(np.isin(groups, group_ids)) for group_ids in np.array_split(order, num_parts)]
