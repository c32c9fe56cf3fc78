"""Assignment of training samples to workers."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
import numpy.typing as npt

from testbed.spec.purpose import Purpose
from testbed.spec.rng import stream
from testbed.spec.run import Workload
from testbed.workload.datasets.base import Data, labels_of
from testbed.workload.partition.iid import Indices
from testbed.workload.partition.non_iid import split
from testbed.workload.validation import held_out


def worker_parts(workload: Workload, data: Data, sites: Sequence[int], seed: int) -> list[Indices]:
    """Return the sorted sample indices of each worker in rank order, excluding the validation split.

    `sites` holds each worker's site index. When partitioning by site, a site's part is divided evenly among its
    workers.

    Raises:
        ValueError: If a worker would have no samples.
    """
    if workload.partition_by == "worker":
        return _split_training_set(workload, data, len(sites), seed)
    site_ids = sorted(set(sites))
    parts: dict[int, Indices] = {}
    for site, part in zip(site_ids, _split_training_set(workload, data, len(site_ids), seed), strict=True):
        ranks = [rank for rank, worker_site in enumerate(sites) if worker_site == site]
        shuffled = stream(seed, Purpose.SPLIT, 1, site).permutation(part)
        parts |= dict(zip(ranks, map(np.sort, np.array_split(shuffled, len(ranks))), strict=True))
    if any(len(part) == 0 for part in parts.values()):
        raise ValueError("a site has fewer samples than workers; use fewer workers")
    return [parts[rank] for rank in range(len(sites))]


def _split_training_set(workload: Workload, data: Data, num_parts: int, seed: int) -> list[Indices]:
    indices = np.delete(np.arange(len(data.train_labels)), held_out(workload, data, seed))
    if workload.partition == "natural":
        assert data.train_groups is not None  # ensured by `check_partition`
        parts = natural(data.train_groups[indices], num_parts, seed)
    else:
        parts = split(workload.partition, labels_of(data)[indices], num_parts, seed)
    return [indices[part] for part in parts]


def natural(groups: npt.NDArray[np.int32], num_parts: int, seed: int) -> list[Indices]:
    """Split samples by group (e.g. speaker), such that group counts per part differ by at most one.

    This generalises LEAF (Caldas et al. 2018, arXiv:1812.01097), which has one group per client.
    """
    order = stream(seed, Purpose.SPLIT).permutation(np.unique(groups))
    return [np.flatnonzero(np.isin(groups, group_ids)) for group_ids in np.array_split(order, num_parts)]
