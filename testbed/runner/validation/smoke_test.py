"""Smoke test that catches errors in custom algorithms before long runs start."""

from __future__ import annotations

import pickle
import tempfile
from collections.abc import Iterable
from typing import TYPE_CHECKING

from testbed.confinement.execution import run_confined
from testbed.errors import UserError
from testbed.usercode.search import build_child_env

if TYPE_CHECKING:
    from testbed.spec.run import RunSpec

TIMEOUT = 60.0
"""Total timeout in seconds, including the import of torch. On timeout, the remaining algorithms are skipped."""


def run_smoke_tests(runs: Iterable[RunSpec], hint: str = "") -> None:
    """Run each custom algorithm for about one second on the sim engine.

    Other problems, such as deadlocks, are left for the real run to report.

    Raises:
        UserError: If an algorithm raises an exception. The message includes its source line, the last output, the
            traceback and `hint`.
    """
    custom = {(run.algorithm.file, repr(run.algorithm.hyper)): run for run in runs if run.algorithm.file}
    if not custom:
        return
    request = pickle.dumps([*custom.values()])
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as scratch:
        result = run_confined(
            "testbed.runner.validation.smoke_test_main",
            [scratch],
            input=request,
            env=build_child_env(),
            timeout=TIMEOUT,
        )
    if errors := result.stdout.decode(errors="replace").split("\0")[:-1]:
        distinct = {error.partition("\n")[0]: error for error in errors}
        raise UserError("\n".join([*distinct.values(), hint]).rstrip())
