"""A first try of the user's own algorithms, so that a mistake in one is found before anything long begins."""

from __future__ import annotations

import pickle
import subprocess
import sys
from collections.abc import Iterable
from typing import TYPE_CHECKING

from testbed.errors import UserError

if TYPE_CHECKING:
    from testbed.spec.run import RunSpec

LIMIT = 60.0
"""seconds for all tries together, including the import of torch; algorithms not tried by then are taken to work."""


def try_own_algorithms(runs: Iterable[RunSpec]) -> None:
    """Run each algorithm from a file of the user's for about a second on the simulated network.

    UserError if one raises an error, with its line. Whatever else happens, like a deadlock, is left to the run itself.
    """
    own = {(run.algorithm.file, repr(run.algorithm.hyper)): run for run in runs if run.algorithm.file}
    if not own:
        return
    command = [sys.executable, "-m", "testbed.runner.smoke_test_main"]
    try:
        done = subprocess.run(
            command, input=pickle.dumps([*own.values()]), capture_output=True, timeout=LIMIT, check=False
        )
    except subprocess.TimeoutExpired:
        return
    if faults := done.stdout.decode(errors="replace").splitlines():
        raise UserError("\n".join(dict.fromkeys(faults)))
