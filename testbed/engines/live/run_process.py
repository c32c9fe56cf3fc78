"""A run on this machine's own kernel, as the command sees it: a session in its own PID and network namespaces.

Everything that the session starts is in its PID namespace, and everything that it builds is in network namespaces that
only its processes hold. So however it ends, the kernel kills and removes the rest.
"""

from __future__ import annotations

import json
import os
import sys
from pathlib import Path
from typing import Any

from testbed.compute.determinism import SETTINGS
from testbed.compute.service import ServiceHandles
from testbed.compute.shared_memory import Slots
from testbed.engines.emulated.run_process import RunProcess
from testbed.network.plan import Plan, without_idle_delays
from testbed.network.planner import plan
from testbed.spec.run import RunSpec

RIGHTS = {"NET_ADMIN": 12, "SYS_ADMIN": 21}
"""Capabilities needed to build networks, with the kernel's numbers."""


class Session(RunProcess):
    """The process of a run on this machine's own kernel."""

    known_as = "the session"

    def __init__(self, name: str) -> None:
        super().__init__(name)
        self.spool = self.folder / "spool"
        self.spool.mkdir()

    def plan(self, run: RunSpec) -> Plan:
        return live_plan(run)

    def start(self, run: RunSpec, order: dict[str, Any], handles: ServiceHandles, slots: Slots) -> None:
        path = self.folder / "order.json"
        path.write_text(json.dumps(order))
        command = [
            "setpriv", "--pdeathsig", "KILL", "unshare", *own_user(), "--net", "--pid", "--fork", "--kill-child",
            sys.executable, "-m", "testbed.engines.live.session", str(path), str(handles.ring),
        ]  # fmt: skip
        fixed = {**SETTINGS, "PYTHONHASHSEED": "0", "PYTHONUNBUFFERED": "1", "TMPDIR": str(self.folder)}
        self._spawn(command, {**os.environ, **fixed}, (handles.ring,))


def live_plan(run: RunSpec) -> Plan:
    """Return the network of the run, without delays that do nothing, so that it needs less of this machine's kernel."""
    return without_idle_delays(plan(run.network, run.tcp, run.changes), run.changes)


def own_user() -> list[str]:
    """Return the options of `unshare` that let ordinary users build networks: a user namespace where they are root."""
    return [] if not missing_rights() else ["--user", "--map-root-user"]


def missing_rights() -> list[str]:
    """Return those of `RIGHTS` that this process lacks."""
    status = dict(line.split(":", 1) for line in Path("/proc/self/status").read_text().splitlines())
    return [name for name, number in RIGHTS.items() if not int(status["CapEff"], 16) >> number & 1]
