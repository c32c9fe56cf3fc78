"""Smoke test that catches errors in custom algorithms before long runs start."""

import pickle
import sys
import tempfile
from collections.abc import Iterable
from typing import TYPE_CHECKING

from testbed.engines.sim.startup.standby import has_standby
from testbed.errors import UserError
from testbed.spec.training import TRAINING_FIELDS
from testbed.usercode.confinement.execution import run_confined
from testbed.usercode.search import build_child_env

if TYPE_CHECKING:
    from testbed.spec.run import RunSpec

TIMEOUT = 60.0
"""Total timeout in seconds, including the import of torch. On timeout, the remaining algorithms are skipped."""
LOAD_TIMEOUT = 900.0
"""Further seconds if a test loads the workload."""
BRIEF_SNAPSHOTS = 5
"""Number of snapshots after which a brief test passes."""


def run_smoke_tests(runs: Iterable[RunSpec], hint: str = "", *, brief: bool = False) -> None:
    """Run each custom algorithm for about one second on the sim engine.

    Other problems, such as deadlocks, are left for the real run to report. A `brief` test covers only the first rounds.

    Raises:
        UserError: If an algorithm raises an exception. The message includes its source line, the last output, the
            traceback and `hint`.
    """
    custom = {
        (identify_test(run), repr(run.algorithm.hyper)): run
        for run in runs
        if run.algorithm.file or run.algorithm.traits.uses_torch
    }
    if not custom:
        return
    request = pickle.dumps([*custom.values()])
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as scratch:
        result = run_confined(
            "testbed.runner.validation.smoke_test_main",
            [scratch, str(BRIEF_SNAPSHOTS)] if brief else [scratch],
            input=request,
            env=build_child_env(),
            timeout=TIMEOUT + LOAD_TIMEOUT * any(map(needs_workload, custom.values())),
            fork=_can_fork(),
        )
    if errors := result.stdout.decode(errors="replace").split("\0")[:-1]:
        distinct = {error.partition("\n")[0]: error for error in errors}
        raise UserError("\n".join([*distinct.values(), hint]).rstrip())


def needs_workload(run: RunSpec) -> bool:
    """Return whether a test needs the real model and data, rather than synthetic gradients."""
    return run.algorithm.traits.uses_torch or run.workload.has_torch_optimiser


def identify_test(run: RunSpec) -> tuple[object, ...]:
    """Return a value that runs share if only their hyperparameters, or the values of their training keys, differ."""
    algorithm, workload = run.algorithm, run.workload
    if not algorithm.traits.uses_torch:
        return algorithm.file, workload.optimiser
    is_set = [bool(getattr(workload, name)) for name in (*TRAINING_FIELDS, "loss", "training_step")]
    return algorithm.file, algorithm.label, workload.model, workload.data, workload.optimiser, *is_set


def _can_fork() -> bool:
    """Return whether this process has the simulator's modules, and has run neither a data loader nor PyTorch."""
    return has_standby() and "torch" not in sys.modules and sys.stdin is not None
