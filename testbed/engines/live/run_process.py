"""Host-side wrapper for a live run: a session in new PID and network namespaces.

All descendants of the session share its PID namespace, and only they hold references to its network namespaces. The
kernel therefore cleans up everything when the session exits.
"""

import os
import sys
from dataclasses import replace
from pathlib import Path
from typing import Any

from testbed.compute.determinism import get_deterministic_env
from testbed.compute.service import ServiceHandles
from testbed.compute.shared_memory import SlotLayout
from testbed.engines.emulated.run_process import RunProcess
from testbed.network.plan import Plan, remove_unused_netem
from testbed.network.planner import plan_network
from testbed.spec.run import RunSpec
from testbed.system.signals import KILL_WITH_PARENT

CAPABILITIES = {"NET_ADMIN": 12, "SYS_ADMIN": 21}
"""Capabilities required to build networks, with their bit numbers."""


class Session(RunProcess):
    """Run process that uses the host kernel."""

    display_name = "the session"

    def __init__(self, name: str) -> None:
        super().__init__(name)
        self.spool = self.workdir / "spool"
        self.spool.mkdir()

    def plan_network(self, run: RunSpec) -> Plan:
        return plan_live_network(run)

    def start(self, run: RunSpec, config: dict[str, Any], handles: ServiceHandles, slots: SlotLayout) -> None:
        command = [*build_isolated_command("testbed.engines.live.session"), self._write_config(config)]
        env = {**os.environ, **get_deterministic_env(run.torch.arithmetic)}
        env.update(PYTHONUNBUFFERED="1", TMPDIR=str(self.workdir))
        self._spawn([*command, str(handles.request_fd)], env, (handles.request_fd,))


def build_isolated_command(module: str, *options: str) -> list[str]:
    """Return a command that runs a Python module in new PID and network namespaces, with extra `unshare` options."""
    unshare = ["unshare", *get_userns_options(), "--net", "--pid", "--fork", "--kill-child", *options]
    return [*KILL_WITH_PARENT, *unshare, sys.executable, "-m", module]


def plan_live_network(run: RunSpec) -> Plan:
    """Return the network plan without no-op delay qdiscs, so that it requires fewer kernel features."""
    plan = remove_unused_netem(plan_network(run.network, run.tcp, run.changes), run.changes)
    return replace(plan, ports=tuple(replace(port, has_short_burst=True) for port in plan.ports))


def get_userns_options() -> list[str]:
    """Return the `unshare` options for a user namespace, if this process lacks the privileges to build networks."""
    return [] if not find_missing_capabilities() else ["--user", "--map-root-user"]


def find_missing_capabilities() -> list[str]:
    """Return the required capabilities that this process lacks."""
    status = dict(line.split(":", 1) for line in Path("/proc/self/status").read_text().splitlines())
    return [name for name, bit in CAPABILITIES.items() if not int(status["CapEff"], 16) >> bit & 1]
