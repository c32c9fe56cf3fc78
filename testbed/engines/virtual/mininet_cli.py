"""The Mininet CLI on a network, in a guest that is attached to the terminal or executes a list of commands."""

import os
import select
import sys
import time
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path
from typing import TYPE_CHECKING

from testbed.engines.virtual.guest import Guest
from testbed.engines.virtual.init import CLI_OUTPUT_FILE, FAILURE_FILE
from testbed.engines.virtual.pacing import serve_pacer
from testbed.network.addressing.script_names import use_script_names
from testbed.network.planner import plan_network, use_exact_timers
from testbed.network.wires import add_wires, split_packets
from testbed.spec.run import RunSpec
from testbed.spec.serialisation import serialise

if TYPE_CHECKING:
    from testbed.spec.network.topology import Topology

_POLL_INTERVAL = 0.1


class _CliGuest(Guest):
    """A guest for the user's programs. Some, such as iperf3, poll without blocking, which would stop virtual time."""

    clock_options = (*Guest.clock_options, "patience=10")  # milliseconds; see guest.patch


def open_mininet_cli(
    kernel: Path, run: RunSpec | Topology, commands: Sequence[str] | None = None, timeout: float = 600
) -> int:
    """Run the Mininet CLI and return an exit code.

    Args:
        kernel: The guest kernel.
        run: The network, or a run that uses it.
        commands: Lines to execute instead of reading from the terminal.
        timeout: Wall-clock seconds allowed for `commands`.
    """
    original = plan_network(run.network, run.tcp)
    plan = use_exact_timers(use_script_names(original, run.network))
    plan = add_wires(split_packets(plan, ()), ())
    aliases = {old.name: new.name for old, new in zip(original.hosts, plan.hosts, strict=True)}
    aliases |= {old.name: new.name for old, new in zip(original.routers, plan.routers, strict=True)}
    seed = run.seed if isinstance(run, RunSpec) else 1
    with closing(_CliGuest("prompt", kernel)) as guest:
        config = {
            "plan": serialise(plan),
            "results": str(guest.workdir),
            "cwd": os.getcwd(),
            "aliases": aliases,
            "commands": commands,
        }
        if commands is None:
            with serve_pacer() as doorbell:
                code = guest.interact("prompt", config, seed, doorbell)
        else:
            (guest.workdir / CLI_OUTPUT_FILE).touch()
            guest.boot("prompt", config, seed)
            code = _follow_output(guest, timeout)
        failure = guest.workdir / FAILURE_FILE
        if failure.exists():
            print(f"error: {failure.read_text().strip()}", file=sys.stderr)
            return 1
        return code


def _follow_output(guest: Guest, timeout: float) -> int:
    """Print the guest's output until it exits or `timeout` seconds have passed, and return an exit code."""
    deadline = time.monotonic() + timeout
    path = guest.workdir / CLI_OUTPUT_FILE
    with open(guest.open_pidfd(), "rb") as exit_fd, path.open(errors="replace", newline="") as output:
        while time.monotonic() < deadline:
            exited, _, _ = select.select([exit_fd], [], [], _POLL_INTERVAL)
            print(output.read().replace("\r", ""), end="", flush=True)
            if exited and "Power down" not in guest.tail():
                print(f"error: {guest.describe_exit()}", file=sys.stderr)
                return 1
            if exited:
                return 0
    hint = "use commands that end, such as ping -c 3, or raise --timeout"
    print(f"\nerror: the commands took more than {timeout:g} s; {hint}", file=sys.stderr)
    return 1
