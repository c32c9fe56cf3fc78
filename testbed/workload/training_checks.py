"""The cached trial of a workload's optimiser and Lightning hooks. This process does not import PyTorch."""

import hashlib
import io
import json
from contextlib import redirect_stderr, redirect_stdout, suppress
from dataclasses import fields
from functools import partial
from importlib.metadata import version
from pathlib import Path

from testbed.errors import UserError
from testbed.paths import get_cache_dir
from testbed.spec.run import Workload
from testbed.spec.serialisation import deserialise, serialise
from testbed.spec.training import TrainingReport, TrainingTraits
from testbed.spec.user_code import is_user_code
from testbed.system.atomic_write import write_atomically
from testbed.usercode.confinement.execution import call_outside
from testbed.usercode.manifest import Manifest
from testbed.usercode.workload_calls import call_model_code
from testbed.usercode.workload_process import stop_child
from testbed.workload.datasets.cache import ensure_writable
from testbed.workload.datasets.registry import list_workload_code
from testbed.workload.dry_run import identify_dry_run, run_dry
from testbed.workload.layout import BUILD_TIMEOUT


def has_own_optimiser(workload: Workload) -> bool:
    """Return whether the model is a Lightning module that defines `configure_optimizers`."""
    return is_user_code(workload.model) and run_dry(workload).has_own_optimiser


def inspect_training(workload: Workload, num_workers: int) -> TrainingReport:
    """Try the optimiser and the hooks of a workload that has passed its dry run. Failures are not cached."""
    dry_run = run_dry(workload) if is_user_code(workload.model) else None
    if not (workload.has_torch_optimiser or (dry_run and dry_run.is_lightning)):
        return TrainingReport()
    return call_outside(_load_or_execute, workload, num_workers, dry_run.device if dry_run else "cpu")


def _load_or_execute(workload: Workload, num_workers: int, device: str) -> TrainingReport:
    with suppress(OSError, ValueError, TypeError):
        cached: TrainingReport = deserialise(TrainingReport, json.loads(_get_path(workload, num_workers).read_text()))
        return cached
    try:
        with redirect_stdout(io.StringIO()), redirect_stderr(io.StringIO()):  # the runs show what the code prints
            call = partial(_execute, workload, num_workers, device)
            report = call_model_code(list_workload_code(workload), call, BUILD_TIMEOUT)
    except UserError as error:  # the process ended or timed out
        return TrainingReport(str(error))
    if device != "cpu":
        stop_child()  # it would keep memory of the GPU from the runs
    if not report.error:
        path = _get_path(workload, num_workers)  # the manifest now includes what the trial read
        with ensure_writable(path.parent):
            write_atomically(path, json.dumps(serialise(report)))
    return report


def _execute(workload: Workload, num_workers: int, device: str) -> TrainingReport:
    from testbed.workload.torch_optim.trial import try_training

    return try_training(workload, num_workers, device)


def _get_path(workload: Workload, num_workers: int) -> Path:
    key = (
        [item.name for item in fields(TrainingReport) + fields(TrainingTraits)],
        identify_dry_run(workload),
        (workload.optimiser, workload.optimiser_options, bool(workload.momentum), bool(workload.weight_decay)),
        workload.batch_size * num_workers,
        Manifest.from_references(workload.functions).cache_key,
        version("torch"),
    )
    return get_cache_dir() / "dry-runs" / f"{hashlib.sha256(repr(key).encode()).hexdigest()[:16]}.json"
