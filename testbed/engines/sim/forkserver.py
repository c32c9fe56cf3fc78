"""The process that simulated runs are forked from, which has imported what they need."""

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
"""pandas because Arrow imports it for any list, which takes as long as a small run."""


def start_server(runs: Iterable[RunSpec]) -> None:
    """Start the server for these runs unless there is one. It takes half a second, in which the caller can go on."""
    pin_arithmetic()
    FORKED.set_forkserver_preload([*PRELOADED, *slow_imports(runs)])
    resource_tracker.ensure_running()  # now, as starting it unblocks ^C for the process that is started with it
    with defer_signals():  # or ^C could end a run's process before it can ignore it
        forkserver.ensure_running()
