"""Inspection of an experiment's data and initial model, for the warnings that precede its runs."""

import io
import time
from collections.abc import Sequence
from contextlib import redirect_stderr, redirect_stdout, suppress

from testbed.analysis.measures.validity.weighting import compute_imbalance
from testbed.analysis.preview import WorkloadPreview
from testbed.compute.snapshot import Snapshot, evaluate
from testbed.engines.inputs import describe_data
from testbed.errors import UserError
from testbed.spec.metric import METRICS
from testbed.spec.run import RunSpec
from testbed.usercode.workload_calls import call_workload_code
from testbed.workload.backends.base import is_customised, needs_torch
from testbed.workload.datasets.registry import get_dataset_info, get_partition_info, list_workload_code
from testbed.workload.objective import Objective
from testbed.workload.partition.shards import partition_dataset
from testbed.workload.task import resolve_task

EVALUATION_TIMEOUT = 10.0
"""Time in seconds after which the evaluation of the untrained model is left to the runs."""
MAX_SEEDS = 20
"""Number of seeds whose partitions are computed in advance."""


def inspect_workloads(configs: Sequence[Sequence[RunSpec]], *, may_use_torch: bool) -> list[WorkloadPreview]:
    """Inspect the workload of each configuration, given its runs.

    Args:
        configs: The runs of each configuration.
        may_use_torch: Whether to evaluate the first configuration's model even if that needs PyTorch.
    """
    previews = []
    known: dict[str, WorkloadPreview] = {}
    for runs in configs:
        by_seed = {run.seed: run for run in runs if not run.algorithm.programs}
        sample = list(by_seed.values())[:MAX_SEEDS]
        key = repr([(run.workload, run.horizon.metric, run.locations, run.seed) for run in sample])
        if key not in known:  # most sweeps vary only the network
            known[key] = _inspect(sample, may_use_torch=may_use_torch and not known)
        previews.append(known[key])
    return previews


def _inspect(runs: Sequence[RunSpec], *, may_use_torch: bool) -> WorkloadPreview:
    """Inspect a workload, given one run per seed."""
    if not runs:
        return WorkloadPreview()
    first = runs[0]
    workload = first.workload
    if workload.parameters or get_dataset_info(workload.data).check():  # there is no dataset to read
        return WorkloadPreview()

    # A built-in PyTorch model is slow to evaluate, and scores at chance.
    is_custom = workload.output_metrics or is_customised(workload, resolve_task(workload))
    try:
        samples = _count_samples(runs)
        scores = []
        if not needs_torch(first) or (may_use_torch and is_custom):
            with redirect_stderr(io.StringIO()):  # the runs show what loading the model prints
                scores = call_workload_code(list_workload_code(workload), _score_initial_model, first)
    except UserError, ValueError:  # a missing device or an empty shard, which is reported where it is needed
        return WorkloadPreview(describe_data(first))
    return WorkloadPreview(describe_data(first), scores, samples)


def measure_imbalance(runs: Sequence[RunSpec]) -> float:
    """Return the largest imbalance of the workers' samples among the seeds of a configuration; 0 if it is unknown."""
    by_seed = {run.seed: run for run in runs if not run.algorithm.programs}
    if get_dataset_info(runs[0].workload.data).check():  # there is no dataset to read
        return 0.0
    imbalance = 0.0
    for run in list(by_seed.values())[:MAX_SEEDS]:
        with suppress(UserError, ValueError):  # an empty shard is reported where it is needed
            counts = {worker: count for _, _, worker, count in _count_samples([run])}
            total = sum(counts.values())
            imbalance = max(imbalance, compute_imbalance({worker: count / total for worker, count in counts.items()}))
    return imbalance


def _count_samples(runs: Sequence[RunSpec]) -> list[tuple[str, int, str, int]]:
    workload = runs[0].workload
    data = get_partition_info(workload.data, workload.partition).load()
    rows = []
    for run in runs:
        shards = partition_dataset(workload, data, run.sites, run.seed, run.locations)
        for worker, shard in zip(run.network.workers, shards, strict=True):
            rows.append((run.algorithm.label, run.seed, worker, len(shard)))
    return rows


def _score_initial_model(run: RunSpec) -> list[float]:
    """Return the score of a run's initial model, or no score if it is undefined or takes too long."""
    with redirect_stdout(io.StringIO()):  # of custom code
        objective = Objective.from_run(run)
        stop = time.monotonic() + EVALUATION_TIMEOUT
        chunks = evaluate(objective, Snapshot("", 0.0, 0, 0, objective.initial))
        row = next((row for row in chunks if row or time.monotonic() > stop), None)
    if row is None:
        return []
    metric = METRICS[run.horizon.metric]
    values = vars(row) | row.metrics
    if values.get(metric.column) is None:
        return []
    return [metric.extract(values)]
