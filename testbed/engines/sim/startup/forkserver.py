"""The fork server for simulated runs, which preloads their modules."""

import multiprocessing
import os
import tempfile
from collections.abc import Iterable
from contextlib import suppress
from functools import cache
from multiprocessing import forkserver, resource_tracker, util
from pathlib import Path

from testbed.compute.determinism import enable_determinism
from testbed.engines.sim.startup.libraries import request_libraries
from testbed.engines.sim.startup.standby import use_standby
from testbed.spec.run import RunSpec
from testbed.system.locks import lock_file
from testbed.system.signals import defer_signals
from testbed.system.workdirs import LOCK_FILE, find_orphaned_workdirs, find_socket_root, remove_workdir
from testbed.workload.backends.base import list_slow_imports

MP_CONTEXT = multiprocessing.get_context("forkserver")
PRELOAD_MODULES = (
    "testbed.engines.sim.process", "testbed.engines.sim.simulate", "testbed.engines.sim.evaluator",
    "testbed.compute.pool", "testbed.workload.partition.class_counts", "pyarrow.parquet", "pandas",
    "multiprocessing.popen_forkserver", "testbed.engines.sim.startup.warm_up",
)  # fmt: skip
"""Modules to preload. Arrow imports pandas when converting a list, which takes as long as a small run."""


def start_server(runs: Iterable[RunSpec], slow_imports: Iterable[str] = ()) -> None:
    """Start the fork server unless it is running. It loads in the background.

    The server is the waiting copy of this process if there is one, and otherwise a new interpreter. `slow_imports`
    are those of later runs.
    """
    enable_determinism()
    runs = list(runs)
    modules = [*PRELOAD_MODULES, "readline", *list_slow_imports(runs)]  # each run's debugger imports readline
    modules += slow_imports
    MP_CONTEXT.set_forkserver_preload(
        ["testbed.engines.sim.startup.pause_gc", *modules, "testbed.engines.sim.startup.freeze_heap"]
    )
    resource_tracker.ensure_running()  # start it first, because doing so unblocks SIGINT
    # Children inherit a blocked SIGINT, so it cannot kill them before they ignore it.
    with request_libraries(runs), use_standby(), defer_signals():
        _lock_socket_dir(_create_socket_dir())
        forkserver.ensure_running()
    for path in find_orphaned_workdirs():
        with suppress(OSError):
            remove_workdir(path)


def _create_socket_dir() -> str:
    """Create the directory of multiprocessing's sockets unless it exists, outside TMPDIR if that is too long."""
    root = find_socket_root("pymp-12345678/listener-12345678")
    default = tempfile.tempdir
    tempfile.tempdir = str(root)
    try:
        return util.get_temp_dir()
    finally:
        tempfile.tempdir = default


@cache
def _lock_socket_dir(path: str) -> None:
    """Lock the directory of the server's socket for the life of this process, so that it is removed after a kill."""
    with lock_file(Path(path, LOCK_FILE)) as lock:
        os.dup(lock.fileno())  # this copy holds the lock until the exit, where an open file would cause a warning
