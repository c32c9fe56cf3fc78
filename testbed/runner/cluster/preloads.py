"""The modules that a worker's fork server imports once. The client lists them, as only it knows all the runs."""

import os
from collections.abc import Mapping, Sequence
from typing import Any

from testbed.engines.sim.startup.forkserver import start_server
from testbed.engines.sim.startup.libraries import REQUEST, preload_libraries, request_libraries
from testbed.spec.engines import ENGINES
from testbed.spec.run import RunSpec
from testbed.workload.backends.base import list_slow_imports


def list_preloads(runs: Sequence[RunSpec]) -> dict[str, Any]:
    """Return what a local fork server would import for these runs."""
    simulated = [run for run in runs if ENGINES[run.engine].simulated]
    with preload_libraries(), request_libraries(simulated):
        return {"modules": list_slow_imports(simulated), "libraries": os.environ.get(REQUEST)}


def start_preloaded_server(run: RunSpec, preloads: Mapping[str, Any]) -> None:
    """Start this process's fork server with the result of `list_preloads`, unless it is running."""
    if preloads["libraries"]:
        os.environ[REQUEST] = preloads["libraries"]
    start_server([run], preloads["modules"])
