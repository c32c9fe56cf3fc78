"""The SDN fabric: Open vSwitch bridges and their controller in a shared network namespace.

Compared with routers, a run takes one to three seconds longer to start, and about 20 ms longer per virtual second.
"""

import json
import os
import select
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

from testbed.engines.mininet import namespaces, netlink
from testbed.engines.mininet.links import LOOPBACK_IFINDEX
from testbed.engines.mininet.netlink import Netlink
from testbed.engines.mininet.nodes import NlNode
from testbed.engines.mininet.sdn.vswitch import OpenVSwitch, name_bridge
from testbed.network.plan import Plan, Port
from testbed.spec.serialisation import serialise

_IFF_UP = 1
_READY_TIMEOUT = 60.0
"""Timeout in seconds for the controller to install all flows."""


class NlSwitch(NlNode):
    """An Open vSwitch bridge, in the namespace that all switches share. Its ports have no IP addresses."""

    has_ip = False

    def __init__(self, name: str, fabric: Switches) -> None:
        self._fabric = fabric
        super().__init__(name)

    def startShell(self, mnopts: object = None) -> None:
        """Adopt the fabric's namespace without starting a shell. Called by the base class constructor."""
        self.namespace, self.netlink = self._fabric.namespace, self._fabric.netlink

    def dpctl(self, *args: str) -> str:
        """Run an ovs-ofctl command on the bridge, with OpenFlow 1.3 unless the arguments choose a version."""
        words = " ".join(args).split()
        position = 0
        while position < len(words) and words[position].startswith("-"):  # options may precede the command
            position += 2 if words[position] in ("-O", "--protocols") else 1
        words.insert(position + 1, self._fabric.get_bridge(self.name))
        if not any(word.startswith(("-O", "--protocols")) for word in words):
            words.insert(0, "--protocols=OpenFlow13")
        return str(self.cmd("ovs-ofctl --color=never", *words))

    def terminate(self) -> None:
        """Terminate the shell. The fabric owns the namespace."""
        self.stop_shell()


class Switches:
    """The switches of an SDN network, without a controller."""

    def __init__(self, plan: Plan) -> None:
        self._plan = plan
        self.namespace = namespaces.create_netns()
        self.netlink = Netlink(self.namespace)
        self.netlink.post(
            netlink.RTM_NEWLINK, 0, netlink.pack_ifinfomsg(LOOPBACK_IFINDEX, _IFF_UP, _IFF_UP), "switches: lo up"
        )
        self.netlink.flush()
        self._ovs = OpenVSwitch(self.namespace)

    def start(self) -> None:
        """Create bridges for the existing interfaces."""
        self._ovs.start()
        self._ovs.add_bridges(self._plan)

    def get_bridge(self, name: str) -> str:
        """Return the name of a switch's bridge."""
        names = [router.name for router in self._plan.routers]
        return name_bridge(name, names.index(name) + 1)

    def set_port_state(self, port: Port, up: bool) -> None:
        """Bring a port up or down; its switch reports this to the controller."""
        label = f"{port.node} {port.interface}: {'up' if up else 'down'}"
        flags = _IFF_UP if up else 0
        self.netlink.post(netlink.RTM_NEWLINK, 0, netlink.pack_ifinfomsg(port.index, flags, _IFF_UP), label)
        self.netlink.flush()

    def stop(self) -> None:
        """Stop the switches."""
        self._ovs.stop()
        self.netlink.close()
        os.close(self.namespace)


class Fabric(Switches):
    """The switches of an SDN network, and the built-in controller."""

    def __init__(self, plan: Plan) -> None:
        super().__init__(plan)
        log = (self._ovs.rundir / "controller.log").open("wb")
        with log, namespaces.use_netns(self.namespace):
            self._controller = subprocess.Popen(
                [sys.executable, *(["-S"] if sys.flags.no_site else []), "-m", "testbed.engines.mininet.sdn.launcher"],
                stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log,
                start_new_session=True,  # shields it from Ctrl-C in the Mininet CLI
            )  # fmt: skip
        self._send(serialise(plan))

    def start(self) -> None:
        """Create bridges for the existing interfaces and wait until all flows are installed."""
        super().start()
        self._expect("ready")

    def schedule_sampling(self, records_dir: Path, start: float, times: Sequence[float]) -> None:
        """Schedule port counter samples at `times`, in seconds after `start` on the monotonic clock."""
        self._send({"records": str(records_dir), "start": start, "times": list(times)})

    def end_sampling(self, time: float) -> None:
        """Take the last sample at `time`, in seconds after the start, instead of the later ones."""
        self._send({"end": time})

    def finish(self) -> None:
        """Wait until the last counters have been recorded."""
        self._expect("done")

    def stop(self) -> None:
        """Stop the controller and the switches."""
        self._controller.kill()
        self._controller.wait()
        super().stop()

    def _send(self, message: object) -> None:
        """Write a line of JSON to the controller process."""
        assert self._controller.stdin is not None
        try:
            self._controller.stdin.write(json.dumps(message).encode() + b"\n")
            self._controller.stdin.flush()
        except BrokenPipeError:
            raise RuntimeError(f"the OpenFlow controller has exited\n{self._ovs.read_logs()}") from None

    def _expect(self, state: str) -> None:
        """Wait until the controller reports `state`.

        Raises:
            RuntimeError: On a timeout or an unexpected reply. The message includes the daemon logs.
        """
        pipe = self._controller.stdout
        assert pipe is not None
        reply = pipe.readline().decode().strip() if select.select([pipe], [], [], _READY_TIMEOUT)[0] else None
        if reply != state:
            got = f"nothing within {_READY_TIMEOUT:.0f} s" if reply is None else repr(reply) if reply else "EOF"
            logs = self._ovs.read_logs()
            raise RuntimeError(f"expected {state!r} from the OpenFlow controller, got {got}\n{logs}")
