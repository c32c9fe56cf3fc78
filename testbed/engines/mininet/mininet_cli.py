"""The Mininet CLI for a planned network."""

import fcntl
import os
import sys
import termios
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any

from testbed.engines.mininet.build import NlMininet, build_network
from testbed.engines.mininet.iperf import run_iperf
from testbed.engines.mininet.link_status import set_link_status
from testbed.engines.mininet.mininet_compat import CLI, output
from testbed.engines.mininet.nodes import NlRouter
from testbed.engines.mininet.shaping import apply_shaping, change_wire
from testbed.network.plan import Plan
from testbed.spec.serialisation import deserialise


class NetworkCLI(CLI):  # type: ignore[misc]
    """Mininet's CLI, in which a failed command does not end the session.

    Args:
        net: The running network.
        commands: Lines to execute instead of reading from the terminal.
    """

    def __init__(self, net: NlMininet, commands: Sequence[str] | None = None) -> None:
        self._commands = commands
        stdin: Any = sys.stdin
        if commands is not None:
            read_fd, _ = os.pipe()  # stays open and idle, because the base class spins at the end of its input
            stdin = os.fdopen(read_fd)
        super().__init__(net, stdin=stdin)

    def run(self) -> None:
        """Execute commands until they end. Called by the base class constructor."""
        self.locals.update(self.mn.nameToNode)
        if self._commands is None:
            super().run()
            return
        for line in self._commands:
            output(f"{self.prompt}{line}\n")
            if self.onecmd(self.precmd(line)):
                return

    def onecmd(self, line: str) -> Any:
        """Execute a command and any netlink requests that it has queued."""
        try:
            should_exit = super().onecmd(line)
            for node in self.mn.values():
                node.netlink.flush()
        except Exception as error:
            output(f"*** {error}\n")
            return False
        if hasattr(self.mn.fabric, "print_warnings"):  # a user's controller
            self.mn.fabric.print_warnings()
        return should_exit

    def default(self, line: str) -> None:
        """Run a command on a node. A router's name stands for its loopback address, which every node can reach."""
        words = line.split(" ")
        for position, word in enumerate(words[1:], 1):
            node = self.mn.nameToNode.get(word)
            if isinstance(node, NlRouter):
                words[position] = node.IP()
        super().default(" ".join(words))

    def do_dpctl(self, line: str) -> None:
        """Run ovs-ofctl on all switches. Usage: dpctl COMMAND [ARGUMENT...]."""
        if not self.mn.switches:
            raise ValueError("the sites are Linux routers; for OpenFlow switches, start with --set 'forwarding: sdn'")
        super().do_dpctl(line)

    def do_ports(self, _line: str) -> None:
        """List the interfaces and port numbers of each switch or router."""
        for node in self.mn.routers:
            ports = " ".join(f"{interface}:{node.ports[interface]}" for interface in node.intfList())
            output(f"{node} {ports}\n")

    def do_switch(self, _line: str) -> None:
        """Not available; use `link A B down`."""
        raise ValueError("a switch cannot be stopped; take its links down with: link A B down")

    def do_xterm(self, _line: str, term: str = "") -> None:
        """Not available; use `NODE COMMAND &`."""
        raise ValueError("the guest has no display; run a command in the background with: NODE COMMAND &")

    do_x = do_xterm


def run_mininet_cli(
    plan_data: dict[str, Any],
    aliases: Mapping[str, str] | None = None,
    commands: Sequence[str] | None = None,
    on_interactive: Callable[[], None] = lambda: None,
) -> None:
    """Build and shape the network, then run the Mininet CLI until EOF or `exit`.

    Args:
        plan_data: The serialised plan.
        aliases: Further names of the nodes, each with the node's name in the plan.
        commands: Lines to execute instead of reading from the terminal.
        on_interactive: Called before the first prompt, unless there are `commands`.
    """
    plan = deserialise(Plan, plan_data)
    net = build_network(plan)
    apply_shaping(net, plan)
    for wire in plan.wires:
        change_wire(net, wire, wire.rates[0].rate)
    if plan.controller is not None:
        net.fabric.start_interactively()
    for alias, name in (aliases or {}).items():
        net.nameToNode.setdefault(alias, net[name])
    net.iperf = partial(run_iperf, net)
    net.configLinkStatus = partial(set_link_status, net, plan)
    _register_switches(net, plan)
    _register_stages(net, plan)
    if commands is None:
        on_interactive()
        _attach_console()
    NetworkCLI(net, commands)  # the guest then powers off, which stops the network


def _register_switches(net: NlMininet, plan: Plan) -> None:
    """List the OpenFlow switches in `net.switches`, and give Mininet their port numbers."""
    numbers = {}
    for veth in plan.veth_pairs:
        numbers[veth.a.index] = veth.a.ofport
        numbers[veth.b.index] = veth.b.ofport
    for router in plan.routers:
        node = net[router.name]
        for position, interface in enumerate(node.intfList(), 1):
            if numbers[interface.index] is not None:
                node.ports[interface] = numbers[interface.index]
            elif not node.has_ip:
                node.ports[interface] = position
        node.intfs = {number: interface for interface, number in node.ports.items()}
        is_hidden = plan.controller is not None and router.dpid is None
        if not node.has_ip and not is_hidden:
            net.switches.append(node)


def _register_stages(net: NlMininet, plan: Plan) -> None:
    """Tell each interface which other devices shape its packets, so that `config` replaces them too."""
    ifbs = {wire.port: wire.ifb for wire in plan.wires}
    ifbs |= {port.index: port.ifb for port in plan.ports if port.ifb is not None}
    for port in plan.ports:
        if ifb := ifbs.get(port.index):
            net[port.node].intf(port.interface).later_stages.append((net[ifb.source.node], ifb.interface))
    for host in plan.hosts:
        router = net[host.router]
        has_own_site = net.nameToNode.get(host.site) is net[host.name]
        if has_own_site and len(router.intfs) == 2:
            (uplink,) = (port for port in plan.ports if port.wan and port.node == host.router)
            stages = [(router, uplink.interface), *router.intf(uplink.interface).later_stages]
            net[host.name].intf().later_stages += stages


def _attach_console() -> None:
    """Make the console the controlling terminal, so that Ctrl-C interrupts a command."""
    os.setsid()
    console = os.open("/dev/tty0", os.O_RDWR)  # unlike /dev/console, it can control a session
    fcntl.ioctl(console, termios.TIOCSCTTY, 0)
    for fd in range(3):
        os.dup2(console, fd)
