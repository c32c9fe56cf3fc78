"""The fork server for simulated runs, which preloads their modules."""

from __future__ import annotations

import multiprocessing
from collections.abc import Iterable
from multiprocessing import forkserver, resource_tracker

from testbed.compute.determinism import pin_arithmetic
from testbed.engines.host.signals import defer_signals
from testbed.spec.run import RunSpec
from testbed.workload.backends.base import slow_imports

FORKED = multiprocessing.get_context("forkserver")
PRELOADED = ("testbed.engines.sim.process", "testbed.engines.sim.simulate", "pyarrow.parquet", "pandas")
"""Modules to preload. Arrow imports pandas when converting a list, which takes as long as a small run."""


def start_server(runs: Iterable[RunSpec]) -> None:
    """Start the fork server unless it is running. It loads in the background, in about half a second."""
    pin_arithmetic()
    FORKED.set_forkserver_preload([*PRELOADED, *slow_imports(runs)])
    resource_tracker.ensure_running()  # start it first, because doing so unblocks SIGINT
    with defer_signals():  # children inherit a blocked SIGINT, so it cannot kill them before they ignore it
        forkserver.ensure_running()
