"""Dry run of a workload's custom parts, which finds errors before any run starts.

The dry run trains and evaluates the model on a few samples. Its report is cached, and it runs in a confined process.
"""

from __future__ import annotations

import hashlib
import json
import os
import sys
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

from testbed.atomic_write import write_atomically
from testbed.breakpoints import skip_breakpoints
from testbed.confinement.execution import call_confined, call_outside, run_confined
from testbed.paths import get_cache_dir
from testbed.spec.metric import CLASSIFICATION_METRICS, REGRESSION_METRICS
from testbed.spec.run import Workload
from testbed.spec.serialisation import deserialise, serialise
from testbed.usercode.errors import UserCodeError
from testbed.usercode.file_references import get_file_stamp
from testbed.usercode.loader import observe
from testbed.usercode.manifest import Manifest
from testbed.usercode.search import build_child_env
from testbed.usercode.tracebacks import DEBUG_CHECKS, debug_checks, debug_failed_check
from testbed.workload.batch_reader import SAMPLE_SIZE, BatchReader
from testbed.workload.datasets.base import DatasetError
from testbed.workload.datasets.cache import ensure_writable
from testbed.workload.datasets.registry import get_dataset_digest
from testbed.workload.layout import BUILD_TIMEOUT, get_layout_path, store_layout
from testbed.workload.task import resolve_task

NUM_TEST_SAMPLES = 4
_REPORT_MARKER = "\0report\0"
"""Separates the report from what the user's code prints."""


@dataclass(frozen=True)
class DryRunReport:
    """Outcome of a dry run."""

    error: str = ""
    key: str = ""
    """Key of the `workload` section that caused the error."""
    metrics: tuple[str, ...] = ()
    """Built-in metrics that are defined for the model's outputs, besides the loss."""
    summary: str = ""
    """Description of the trained parameters."""
    warnings: tuple[str, ...] = ()
    loss: str = ""
    """Description of the loss."""
    device: str = "cpu"
    """Device on which the workload was tried."""


def run_dry(workload: Workload, device: str = "") -> DryRunReport:
    """Return the report for a workload, and cache the model's layout. Failures are not cached.

    Without a `device`, a workload that fails on the CPU is also tried on a GPU, if there is one.
    """
    custom_metrics = tuple(metric for metric in workload.metrics if metric.function)
    workload = Workload(
        workload.data, workload.model, SAMPLE_SIZE, 0.1, loss=workload.loss, ignore_index=workload.ignore_index,
        metrics=custom_metrics, checkpoint=workload.checkpoint, normalise=workload.normalise, task=workload.task,
    )  # fmt: skip
    return call_outside(_load_or_execute, workload, device)  # the cache's keys describe the real files


def _load_or_execute(workload: Workload, device: str) -> DryRunReport:
    if get_layout_path(workload.model, workload.data).exists():
        with suppress(OSError, ValueError, TypeError):
            return _parse_report(_get_report_path(workload, device).read_text())
    if "torch" in sys.modules:
        report = call_confined(_execute, workload, device)
    else:
        report = _execute_in_subprocess(workload, device)
    if report.error and DEBUG_CHECKS.get():
        DEBUG_CHECKS.set(False)  # validation may repeat the check
        call_confined(_execute, workload, device, debug=True)
    if not report.error:
        path = _get_report_path(workload, device)  # the manifest now includes what the dry run read
        with ensure_writable(path.parent):
            write_atomically(path, json.dumps(serialise(report)))
    return report


def _get_report_path(workload: Workload, device: str) -> Path:
    key = (
        workload,
        device,
        get_layout_path(workload.model, workload.data).name,
        get_dataset_digest(workload.data),
        get_file_stamp(workload.checkpoint),
        Manifest.from_references(workload.functions).cache_key,
    )
    return get_cache_dir() / "dry-runs" / f"{hashlib.sha256(repr(key).encode()).hexdigest()[:16]}.json"


def _parse_report(text: str) -> DryRunReport:
    report: DryRunReport = deserialise(DryRunReport, json.loads(text))
    return report


def _execute_in_subprocess(workload: Workload, device: str = "") -> DryRunReport:
    arguments = [json.dumps(serialise(workload)), device]
    result = run_confined("testbed.workload.dry_run", arguments, env=build_child_env(), timeout=BUILD_TIMEOUT)
    if result.timed_out:
        return DryRunReport(f"{workload.model}: building the model timed out after {BUILD_TIMEOUT:g} s", "model")
    output, _, rest = result.stdout.decode(errors="replace").partition(_REPORT_MARKER)
    if rest:
        report = _parse_report(rest.partition("\n")[0])
        if report.error and output and not DEBUG_CHECKS.get():
            print("Last output of the workload's test:", *output.splitlines()[-10:], sep="\n", file=sys.stderr)
        return report
    reason = (result.stderr.strip() or f"the process exited with code {result.returncode}").splitlines()[-1]
    return DryRunReport(f"{workload.model} cannot be built for {workload.data}: {reason}", "model")


def _execute(workload: Workload, device: str = "", *, debug: bool = False) -> DryRunReport:
    import torch

    from testbed.workload.backends.criterion import LossError
    from testbed.workload.metrics import MetricError
    from testbed.workload.models.checkpoint import CheckpointError

    try:
        return replace(_try_workload(workload, device or "cpu"), device=device or "cpu")
    except (UserCodeError, DatasetError) as error:
        if not device and torch.cuda.is_available():
            return _execute(workload, "cuda", debug=debug)
        with debug_checks(debug):
            debug_failed_check(error)
        keys = {LossError: "loss", MetricError: "metrics", CheckpointError: "checkpoint", DatasetError: "data"}
        return DryRunReport(str(error), keys.get(type(error), "model"))


@skip_breakpoints()
def _try_workload(workload: Workload, device: str = "cpu") -> DryRunReport:
    import numpy as np

    from testbed.workload.backends.criterion import Task
    from testbed.workload.backends.pytorch import TorchBackend
    from testbed.workload.datasets.registry import load_dataset
    from testbed.workload.metrics import TestOutputs
    from testbed.workload.seeding import seed_global_rngs

    info = resolve_task(workload)
    reader = BatchReader(workload, info, None if info.check() else load_dataset(workload.data))
    with observe(), seed_global_rngs(0):
        sample = reader.read_sample()
        backend = TorchBackend(
            workload.model, info, 0, device, loss=workload.loss, ignore_index=workload.ignore_index,
            checkpoint=workload.checkpoint, sample=sample,
        )  # fmt: skip
        stats = backend.buffers.get_statistics()
        backend.compute_gradient(backend.initial, *sample)
        # Custom metrics may be undefined on a few samples, so they are tried on the whole test set if they fail.
        for size in (NUM_TEST_SAMPLES, reader.num_test_samples):
            size = min(size, reader.num_test_samples)
            ranges = [(start, min(start + 32, size)) for start in range(0, size, 32)]
            batches = ((*reader.read_test(start, stop), np.zeros(stop - start, np.int64)) for start, stop in ranges)
            scores = list(backend.score(backend.initial, batches, stats))
            try:
                TestOutputs(scores, workload.metrics, workload.ignore_index).compute(multi_label=info.multi_label)
                break
            except UserCodeError:
                if size == reader.num_test_samples:
                    raise
    shapes = {name: tuple(parameter.shape) for name, parameter in backend.parameters.items()}
    store_layout(workload.model, shapes, get_layout_path(workload.model, workload.data))
    criterion, buffers, warnings = backend.criterion, backend.buffers, backend.notes
    if buffers.stateful:
        name = next(iter(buffers.stateful))
        warnings.append(f'buffers that change in training, such as "{name}", are not sent and are reset at every step')
    num_frozen = sum(p.numel() for p in backend.module.parameters() if not p.requires_grad)
    summary = f"{len(backend.initial):,} trainable parameters" + (f" and {num_frozen:,} frozen" if num_frozen else "")
    if buffers.frozen_norms:
        summary += f"; batch norm layers with frozen statistics: {len(buffers.frozen_norms)}"
    loss = workload.loss.rpartition("/")[2] or ("the model's own" if criterion.uses_model_loss else backend.task)
    report = DryRunReport(summary=summary, warnings=tuple(warnings), loss=str(loss))
    if backend.task is None:
        return report
    is_regression = backend.task is Task.REGRESSION
    return replace(report, metrics=REGRESSION_METRICS if is_regression else ("accuracy", *CLASSIFICATION_METRICS))


def main() -> None:
    """Print the report for the workload and the device on the command line."""
    with os.fdopen(os.dup(1), "w") as output:  # the user's code may redirect standard output
        report = _execute(deserialise(Workload, json.loads(sys.argv[1])), sys.argv[2])
        sys.stdout.flush()
        print(_REPORT_MARKER + json.dumps(serialise(report)), file=output)


if __name__ == "__main__":
    main()
