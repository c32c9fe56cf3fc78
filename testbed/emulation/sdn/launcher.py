"""Run the OpenFlow controller as a separate process: `python -m testbed.emulation.sdn.launcher`.

The first line of standard input is the plan, as JSON; the process prints `ready` when every switch has its flows. A
second line may ask for port counters: {"records": FOLDER, "start": SECONDS, "moments": [SECONDS, ...]}; the process
prints `counted` when the last ones have been recorded. It exits at the end of input.
"""

from __future__ import annotations

import json
import os
import sys
import time
from pathlib import Path
from typing import Any

from testbed.emulation.sdn.controller import ShortestPaths
from testbed.emulation.sdn.openflow import HANDLER, AppManager, hub
from testbed.emulation.sdn.port_stats import PortCounters
from testbed.network.plan import Plan
from testbed.node.journal import Journal
from testbed.spec.serialisation import from_plain


class ControllerService:
    """Connects the controller applications with the parent process."""

    def __init__(self, plan: Plan) -> None:
        manager = AppManager.get_instance()
        manager.load_apps([HANDLER])
        self._counters = manager.instantiate(
            PortCounters, plan, manager.instantiate(ShortestPaths, plan, self._on_update)
        )
        self._ready = False
        self._journal: Journal | None = None
        self._start = 0.0
        manager.instantiate_apps()

    def _on_update(self, changed: int) -> None:
        """Report the first flows as `ready`, and record later changes as notes of the run."""
        if not self._ready:
            self._ready = True
            print("ready", flush=True)
        elif self._journal is not None:
            now = time.monotonic() - self._start
            self._journal.write("notes", time=now, node="controller", name="flows", peer="", value=float(changed))

    def count(self, request: dict[str, Any]) -> None:
        """Record port counters as requested."""
        self._journal, self._start = Journal(Path(request["records"]), "controller"), request["start"]
        self._counters.count(self._journal, self._start, request["moments"])
        self._journal.close()
        print("counted", flush=True)


def main() -> None:
    """Serve until the end of input, then exit without waiting for threads."""
    service = ControllerService(from_plain(Plan, json.loads(sys.stdin.readline())))
    for line in sys.stdin:
        hub.spawn(service.count, json.loads(line))
    os._exit(0)


if __name__ == "__main__":
    main()
