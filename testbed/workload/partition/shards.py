"""Which training samples each worker of a run holds."""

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
    """The sample numbers of each worker in rank order, sorted. `sites` holds the number of each worker's site.

    If the data is split by site, every site gets one part, which its workers share evenly. Samples that a trial holds
    out belong to no worker. ValueError if a worker gets no samples.
    """
    if workload.partition_by == "worker":
        return _parts(workload, data, len(sites), seed)
    order = sorted(set(sites))
    parts: dict[int, Indices] = {}
    for site, part in zip(order, _parts(workload, data, len(order), seed), strict=True):
        ranks = [rank for rank, other in enumerate(sites) if other == site]
        shuffled = stream(seed, Purpose.SPLIT, 1, site).permutation(part)
        parts |= dict(zip(ranks, map(np.sort, np.array_split(shuffled, len(ranks))), strict=True))
    if any(len(part) == 0 for part in parts.values()):
        raise ValueError("a site holds fewer samples than it has workers; use fewer workers")
    return [parts[rank] for rank in range(len(sites))]


def _parts(workload: Workload, data: Data, holders: int, seed: int) -> list[Indices]:
    training = np.delete(np.arange(len(data.train_labels)), held_out(workload, data, seed))
    if workload.partition == "natural":
        assert data.train_groups is not None  # checked by `partition_fault`
        parts = natural(data.train_groups[training], holders, seed)
    else:
        parts = split(workload.partition, labels_of(data)[training], holders, seed)
    return [training[part] for part in parts]


def natural(groups: npt.NDArray[np.int32], holders: int, seed: int) -> list[Indices]:
    """Split samples by group, such as speaker; the numbers of groups per holder differ by one at most.

    Caldas et al.: LEAF, 2018 (arXiv:1812.01097), where each holder has one group.
    """
    order = stream(seed, Purpose.SPLIT).permutation(np.unique(groups))
    return [np.flatnonzero(np.isin(groups, chosen)) for chosen in np.array_split(order, holders)]
