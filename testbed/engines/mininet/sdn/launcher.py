"""Entry point of the OpenFlow controller process: `python -m testbed.engines.mininet.sdn.launcher`.

The process reads the plan as one JSON line from stdin and prints `ready` once all flows are installed. An optional
second line, {"records": DIRECTORY, "start": SECONDS, "times": [SECONDS, ...]}, requests port counter samples; `done`
is printed after the last one. A third line, {"end": SECONDS}, ends the samples early. The process exits on EOF.
"""

import json
import os
import sys
import time
from pathlib import Path
from typing import Any

from testbed.engines.mininet.sdn.controller import ShortestPaths
from testbed.engines.mininet.sdn.openflow import HANDLER, AppManager, hub
from testbed.engines.mininet.sdn.port_stats import PortStatsMonitor
from testbed.network.plan import Plan
from testbed.node.process.journal import Journal
from testbed.spec.serialisation import deserialise


class ControllerService:
    """Interface between the controller applications and the parent process."""

    def __init__(self, plan: Plan) -> None:
        manager = AppManager.get_instance()
        manager.load_apps([HANDLER])
        routing = manager.instantiate(ShortestPaths, plan, self._on_update)
        self._counters = manager.instantiate(PortStatsMonitor, plan, routing)
        self._ready = False
        self._journal: Journal | None = None
        self._start = 0.0
        manager.instantiate_apps()

    def _on_update(self, num_changed: int) -> None:
        """Print `ready` after the initial update, and record later updates in the `notes` table."""
        if not self._ready:
            self._ready = True
            print("ready", flush=True)
        elif self._journal is not None:
            now = time.monotonic() - self._start
            self._journal.write("notes", time=now, node="controller", name="flows", peer="", value=float(num_changed))

    def handle(self, request: dict[str, Any]) -> None:
        """Start or shorten the recording of port counters."""
        if "end" in request:
            self._counters.end_at(request["end"])
        else:
            hub.spawn(self.record_counters, request)

    def record_counters(self, request: dict[str, Any]) -> None:
        """Record port counters as requested."""
        self._journal, self._start = Journal(Path(request["records"]), "controller"), request["start"]
        self._counters.record_counters(self._journal, self._start, request["times"])
        self._journal.close()
        print("done", flush=True)


def main() -> None:
    """Serve until EOF, then exit without joining threads."""
    service = ControllerService(deserialise(Plan, json.loads(sys.stdin.readline())))
    for line in sys.stdin:
        service.handle(json.loads(line))
    os._exit(0)


if __name__ == "__main__":
    main()
