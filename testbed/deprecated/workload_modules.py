"""The functions that started an interpreter for each call of a workload's code."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from testbed.confinement.execution import ModuleResult, call_outside, run_confined, run_unconfined
from testbed.usercode.errors import UserCodeError
from testbed.usercode.search import build_child_env
from testbed.usercode.workload_calls import needs_confinement
from testbed.workload.layout import BUILD_TIMEOUT

EXIT_USER_ERROR = 3
"""Exit code of a module whose last line of standard error is a message for the user."""


def run_workload_module(names: Sequence[str], module: str, arguments: Sequence[str], timeout: float) -> ModuleResult:
    """Run `python -m module`, which executes the references in `names`, and capture its output."""
    run = run_confined if call_outside(needs_confinement, names) else run_unconfined
    return call_outside(run, module, arguments, env=build_child_env(), timeout=timeout)


def run_builder(arguments: list[str], model: str, data: str, functions: Iterable[str] = ()) -> None:
    """Run a module that builds a model, and may call further `functions`. Raise `UserCodeError` if it fails."""
    result = run_workload_module([model, data, *functions], arguments[0], arguments[1:], BUILD_TIMEOUT)
    if result.returncode:
        reason = (result.stderr.strip() or f"the process exited with code {result.returncode}").splitlines()[-1]
        raise UserCodeError(f"{model} cannot be built for {data}: {reason}")
