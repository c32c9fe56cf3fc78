"""The interactive Mininet CLI on an experiment's network, in a guest attached to the terminal."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path

from testbed.engines.virtual.guest import Guest
from testbed.engines.virtual.init import FAILURE_FILE
from testbed.network.planner import plan_network
from testbed.spec.run import RunSpec
from testbed.spec.serialisation import serialise


def open_mininet_cli(kernel: Path, run: RunSpec) -> int:
    """Run the Mininet CLI on the network of `run` and return an exit code."""
    with closing(Guest("prompt", kernel)) as guest:
        config = {"plan": serialise(plan_network(run.network, run.tcp)), "results": str(guest.workdir)}
        code = guest.interact("prompt", config, run.seed)
        return code or int((guest.workdir / FAILURE_FILE).exists())
