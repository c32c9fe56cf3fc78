"""What a run with a natural partition records for the table of sites."""

from pathlib import Path

import numpy as np

from testbed.record.evaluations import Evaluations
from testbed.record.final_by_worker import FinalByWorker, Row, write_final_by_worker
from testbed.spec.run import RunSpec
from testbed.workload.datasets.registry import get_partition_info
from testbed.workload.partition.shards import partition_dataset
from testbed.workload.validation import subsample_test_set


def record_sites(run: RunSpec, run_dir: Path, evaluations: Evaluations) -> None:
    """Write a finished run's last scores by worker, if the workers have data of their own."""
    if evaluations.keeps_final_rows and not (run.algorithm.programs or run.is_timed):
        write_final_by_worker(run_dir, FinalByWorker(_describe_workers(run), evaluations.list_final_rows()))


def _describe_workers(run: RunSpec) -> list[Row]:
    """Name each worker's data, and count its test samples. Workers that share a group have equal parts of those."""
    info = get_partition_info(run.workload.data, run.workload.partition)
    data = subsample_test_set(info.load())
    assert data.train_groups is not None
    shards = partition_dataset(run.workload, data, run.sites, run.seed, run.locations)
    owned = [np.unique(data.train_groups[shard]) for shard in shards]
    num_owners = np.bincount(np.concatenate(owned))
    test_groups = np.empty(0, np.int64) if data.test_groups is None else data.test_groups
    sizes = np.bincount(test_groups, minlength=len(num_owners))
    rows = []
    for worker, groups in zip(run.network.workers, owned, strict=True):
        name = info.group_names[groups[0]] if info.group_names and len(groups) == 1 else ""
        test_samples = float(np.sum(sizes[groups] / num_owners[groups]))
        rows.append({"worker": worker, "groups": len(groups), "data": _shorten(name), "test_samples": test_samples})
    return rows


def _shorten(name: str) -> str:
    """Omit most of the path that names a file whose name and directory both repeat."""
    path = Path(name)
    return str(Path(*path.parts[-2:])) if path.is_absolute() else name
