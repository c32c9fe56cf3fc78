"""The interactive Mininet CLI on an experiment's network, in a guest attached to the terminal."""

from __future__ import annotations

from pathlib import Path

from testbed.engines.virtual.guest import Guest
from testbed.engines.virtual.init import FAILURE_FILE
from testbed.network.planner import plan_network
from testbed.spec.run import RunSpec
from testbed.spec.serialisation import to_plain


def open_prompt(kernel: Path, run: RunSpec) -> int:
    """Build the network of `run`, hand the terminal to Mininet until the user exits, and return an exit code."""
    guest = Guest("prompt", kernel)
    try:
        config = {"plan": to_plain(plan_network(run.network, run.tcp)), "results": str(guest.folder)}
        code = guest.interact("prompt", config, run.seed)
        return code or int((guest.folder / FAILURE_FILE).exists())
    finally:
        guest.close()
