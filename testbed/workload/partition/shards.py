"""Assignment of training samples to workers."""

from collections.abc import Sequence

import numpy as np
import numpy.typing as npt

from testbed.spec.rng import RngStream, make_rng
from testbed.spec.run import Workload
from testbed.spec.user_code import is_user_code
from testbed.workload.datasets.base import Dataset, get_class_labels
from testbed.workload.datasets.registry import get_dataset_info
from testbed.workload.partition.iid_sampling import Indices
from testbed.workload.partition.non_iid import split_samples
from testbed.workload.partition.placement import GroupPlacement, Locations, place_groups
from testbed.workload.validation import select_validation


def partition_dataset(
    workload: Workload, data: Dataset, sites: Sequence[int], seed: int, locations: Locations = ()
) -> list[Indices]:
    """Return the sorted sample indices of each worker in rank order, excluding the validation split.

    `sites` holds each worker's site index. When partitioning by site, a site's part is divided evenly among its
    workers. `locations` holds each worker's host and site name, by which the groups of a custom dataset are placed.

    Raises:
        ValueError: If a worker would have no samples.
    """
    if workload.parameters and len(sites) > len(data.train_labels):  # a plan's stand-in task only provides vectors
        return [np.array([rank % len(data.train_labels)]) for rank in range(len(sites))]
    if placement := find_placement(workload, locations):
        return _place_samples(workload, data, placement, len(sites), seed)
    if workload.partition_by == "worker":
        return _split_training_set(workload, data, sites, seed)
    site_ids = sorted(set(sites))
    shards: dict[int, Indices] = {}
    for site, shard in zip(site_ids, _split_training_set(workload, data, sites, seed), strict=True):
        ranks = [rank for rank, worker_site in enumerate(sites) if worker_site == site]
        shuffled = make_rng(seed, RngStream.SPLIT, 1, site).permutation(shard)
        shards |= dict(zip(ranks, map(np.sort, np.array_split(shuffled, len(ranks))), strict=True))
    if any(len(shard) == 0 for shard in shards.values()):
        raise ValueError("a site has fewer samples than workers; use fewer workers")
    return [shards[rank] for rank in range(len(sites))]


def find_placement(workload: Workload, locations: Locations) -> GroupPlacement | None:
    """Return the placement of a workload's groups by name, if any. See `place_groups` for exceptions."""
    if workload.partition != "natural" or not is_user_code(workload.data):
        return None
    info = get_dataset_info(workload.data)
    return place_groups(info.group_names, locations, per_site=info.per_site, by=workload.partition_by)


def _place_samples(
    workload: Workload, data: Dataset, placement: GroupPlacement, num_workers: int, seed: int
) -> list[Indices]:
    """Divide each group evenly among its workers."""
    assert data.train_groups is not None
    groups = np.array(data.train_groups)
    groups[select_validation(workload, data, seed)] = -1
    owners = np.full(len(groups), -1)
    for group, ranks in enumerate(placement.ranks):
        shuffled = make_rng(seed, RngStream.SPLIT, 2, group).permutation(np.flatnonzero(groups == group))
        owners[shuffled] = np.resize(ranks, len(shuffled))
    shards = [np.flatnonzero(owners == rank) for rank in range(num_workers)]
    if any(len(shard) == 0 for shard in shards):
        raise ValueError("a site has fewer samples than workers; use fewer workers")
    return shards


def count_owners(workload: Workload, sites: Sequence[int]) -> list[int]:
    """Return the number of workers that share each part of a partition, given each worker's site index."""
    if workload.partition_by == "worker":
        return [1] * len(sites)
    return [sites.count(site) for site in sorted(set(sites))]


def _split_training_set(workload: Workload, data: Dataset, sites: Sequence[int], seed: int) -> list[Indices]:
    owners = count_owners(workload, sites)
    indices = np.delete(np.arange(len(data.train_labels)), select_validation(workload, data, seed))
    if workload.partition == "natural":
        assert data.train_groups is not None  # ensured by `check_partition`
        shards = split_by_group(data.train_groups[indices], len(owners), seed)
    else:
        shards = split_samples(workload.partition, get_class_labels(data)[indices], len(owners), seed, owners)
    return [indices[shard] for shard in shards]


def split_by_group(groups: npt.NDArray[np.int32], num_parts: int, seed: int) -> list[Indices]:
    """Split samples by group (e.g. speaker), such that group counts per part differ by at most one.

    This generalises LEAF (Caldas et al. 2018, arXiv:1812.01097), which has one group per client.
    """
    order = make_rng(seed, RngStream.SPLIT).permutation(np.unique(groups))
    return [np.flatnonzero(np.isin(groups, group_ids)) for group_ids in np.array_split(order, num_parts)]
