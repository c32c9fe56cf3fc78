"""Recording stand-in for Mininet and Containernet, for the child process of `script.py`.

Mininet's own classes keep their bookkeeping, so names, ports, addresses and subclasses behave as usual. Only the
methods that reach the operating system are replaced. Commands succeed without any output.
"""

import builtins
import importlib
import inspect
import math
import multiprocessing.process
import re
import shlex
import signal
import sys
import threading
import traceback
from collections import defaultdict
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any, NoReturn

from testbed.spec.importers.mininet import effects, threads
from testbed.spec.importers.mininet.effects import do_nothing, replace_everywhere
from testbed.spec.importers.mininet.shell import Command, split_commands
from testbed.spec.importers.mininet.timeline import Timeline
from testbed.system.mininet_import import import_mininet
from testbed.usercode.search import is_library_path

import_mininet()

import mininet.clean  # noqa: E402
from mininet import moduledeps, nodelib, term, util  # noqa: E402
from mininet.cli import CLI  # noqa: E402
from mininet.link import Intf, Link, TCIntf  # noqa: E402
from mininet.net import Mininet  # noqa: E402
from mininet.node import Controller, CPULimitedHost, Host, Node, OVSSwitch, Switch  # noqa: E402

MININET = str(Path(inspect.getfile(Node)).parent)
TESTBED = str(Path(__file__).parents[3]) + "/"
MAX_REPEATS = 20_000
"""Commands and sleeps after which a script counts as an endless loop, in addition to 20 per link."""
IDLE_TIMEOUT = 10
"""Seconds without a command after which a script that has started its network counts as waiting forever."""
PING_TIME = 1e-3
"""Seconds that a ping takes, which separate the changes to a link before and after it."""
_COMMAND_WRAPPERS = (
    "cmd cmdPrint sendCmd pexec tc ifconfig dpctl vsctl quietRun errFail run checkRun sh configLinkStatus setARP"
)
"""Functions of Mininet that pass on their caller's command."""
_SYSTEM_METHODS = (
    "checkSetup setup init start stop terminate cleanup checkListening mountPrivateDirs write attach "
    "cgroupSet checkRtGroupSched"
)
_DEFAULT_OPTIONS = ("isSwitch", "inNamespace", "listenPort", "batch", "cls", "ip")
"""Options that Mininet passes to nodes without being asked."""


class Docker(Host):  # type: ignore[misc]
    """Containernet's container, as a plain host."""

    start = do_nothing

    def __init__(self, name: str, dimage: str | None = None, **options: Any) -> None:
        super().__init__(name, dimage=dimage, **options)

    def update_resources(self, **limits: Any) -> None:
        """Record resource limits."""
        self.params.update(limits)

    updateCpuLimit = updateMemoryLimit = update_resources


class Containernet(Mininet):  # type: ignore[misc]
    """Containernet's network."""

    def addDocker(self, name: str, cls: type = Docker, **options: Any) -> Any:
        """Add a container."""
        return self.addHost(name, cls=cls, **options)


def add_containernet() -> None:
    """Provide Containernet's classes, which its forks install as either `mininet` or `containernet`."""
    mininet.net.Containernet = Containernet
    mininet.node.Docker = Docker
    for suffix in ("", ".net", ".node", ".link", ".cli", ".log", ".term", ".topo", ".util"):
        sys.modules[f"containernet{suffix}"] = importlib.import_module(f"mininet{suffix}")


def is_user_file(file: str) -> bool:
    """Return whether a file belongs to neither the testbed nor a library."""
    return not (file.startswith(("<", MININET)) or is_library_path(file))


def has_custom_shaping(interface: Any) -> bool:
    """Return whether an interface's class replaces the tc commands of `TCIntf`."""
    methods = ("bwCmds", "delayCmds") if isinstance(interface, TCIntf) else ()
    return any(getattr(type(interface), name) is not getattr(TCIntf, name) for name in methods)


class Recorder:
    """The nodes, links and commands of a script.

    Args:
        locate: Returns the file and line that the script is executing.
        finish: Ends the process when the network is complete, or with the reason why the script cannot continue.
        count_host: Called for every new host.
        may_shape: Returns whether the function with a given name may change a link.
    """

    def __init__(
        self,
        locate: Callable[[], tuple[str, int | None]],
        finish: Callable[[str], NoReturn],
        count_host: Callable[[], None],
        may_shape: Callable[[str], bool],
    ) -> None:
        self.locate = locate
        self.finish = finish
        self.count_host = count_host
        self.may_shape = may_shape
        self.nodes: dict[str, Any] = {}
        self.added: list[str] = []
        """Names of the nodes up to the last `Topo`, as the script adds them. Mininet sorts those of a `Topo`."""
        self.links: dict[Any, tuple[str, int | None]] = {}
        """Where each link was created."""
        self.steps: dict[Any, list[dict[str, Any]]] = defaultdict(list)
        """Calls of `config` and tc commands, by interface."""
        self.ingress_steps: dict[Any, list[dict[str, Any]]] = defaultdict(list)
        """The tc commands for arriving traffic, by interface."""
        self.status_steps: dict[Any, list[dict[str, Any]]] = defaultdict(list)
        """The commands that bring an interface up or down."""
        self.device_steps: dict[str, list[dict[str, Any]]] = defaultdict(list)
        """The tc commands for other devices, such as an ifb, by names such as "ifb0 on h1"."""
        self.skipped: dict[str, dict[str, None]] = defaultdict(dict)
        """What was neither run nor applied, by category."""
        self.routers: set[str] = set()
        self.random_macs: set[str] = set()
        self.has_static_arp = False
        self.arp_entries: dict[str, set[str]] = defaultdict(set)
        """Arguments of the commands that add ARP entries, by node."""
        self.clock = effects.Clock()
        self.timeline = Timeline()
        self.awaited: dict[Any, Callable[[], None]] = {}
        """The function that waits for the command in each node's shell."""
        self.is_in_thread = False
        self.num_unfinished = 0
        self.is_started = False
        self.started_switches: set[str] = set()
        self.num_workloads = 0
        self.num_repeats = 0

    def install(self, scratch: str) -> None:
        """Patch Mininet and the standard library. Files that the script writes go to the directory `scratch`."""
        self._patch_nodes()
        self._patch_links()
        self._patch_network()
        self._patch_utilities()
        for cls in (threading.Thread, multiprocessing.process.BaseProcess):
            self._skip_background_tasks(cls)
        self.clock.install(self._wait)
        effects.replace_processes(lambda text: self._record(None, text))
        effects.protect_files(scratch)
        signal.signal(signal.SIGALRM, lambda *_: self.finish("it keeps waiting"))

    def _patch_nodes(self) -> None:
        def start_shell(node: Any, *_: Any, **__: Any) -> None:
            node.shell = effects.FinishedProcess("bash")
            node.pid = node.lastPid = effects.UNUSED_PID
            if not isinstance(node, Controller):
                if node.name in self.nodes:
                    self.skipped["duplicate"][node.name] = None
                self.nodes[node.name] = node
            elif type(node) is not Controller:
                self.skipped["controller"][type(node).__name__] = None
            if isinstance(node, Host):
                self.count_host()

        def send_command(node: Any, *args: Any, **_: Any) -> None:
            words = args[0] if args and isinstance(args[0], list) else args
            self.awaited[node] = self._record(node, " ".join(map(str, words)))

        def wait_for_output(node: Any, *_: Any, **__: Any) -> str:
            self.awaited.pop(node, do_nothing)()
            return ""

        def popen(node: Any, *args: Any, **options: Any) -> effects.FinishedProcess:
            words = list(map(str, args[0] if isinstance(args[0], list) else args))
            text = words[0] if len(words) == 1 else shlex.join(words)
            self._record(node, f"{text} &")
            duration = sum(command.duration for command in split_commands(text))
            wait = partial(self.timeline.wait_until, self.timeline.now + duration, is_use=duration > 0)
            return effects.FinishedProcess(words, wait, **options)

        for cls in (*vars(mininet.node).values(), *vars(nodelib).values()):
            if isinstance(cls, type) and issubclass(cls, Node):
                for name in vars(cls).keys() & _SYSTEM_METHODS.split():
                    setattr(cls, name, do_nothing)
                cls.connected = lambda _: True  # type: ignore[attr-defined]
        Node.startShell = start_shell
        Node.sendCmd = send_command
        Node.waitOutput = wait_for_output
        Node.sendInt = lambda node, *_, **__: self.awaited.update({node: do_nothing})
        Node.popen = CPULimitedHost.popen = popen
        Node.monitor = Node.read = Node.readline = lambda *_, **__: ""
        CPULimitedHost.setCPUFrac = lambda node, f, sched=None: node.params.update(cpu=f if f > 0 else None)
        OVSSwitch.start = lambda node, *_, **__: self.started_switches.add(node.name)
        OVSSwitch.batchStartup = staticmethod(lambda switches, **_: switches)
        OVSSwitch.vsctl = lambda node, *args, **_: node.cmd("ovs-vsctl", *args)
        OVSSwitch.detach = lambda node, intf: node.cmd("ovs-vsctl del-port", node, intf)
        OVSSwitch.OVSVersion = "3.1"
        nodelib.NAT.config = Node.config
        Controller.isAvailable = staticmethod(lambda: True)

    def _patch_links(self) -> None:
        create = Link.__init__
        configure = Intf.config

        def create_link(link: Any, *args: Any, **options: Any) -> None:
            create(link, *args, **options)
            self.links[link] = self.locate()
            if self.is_started:
                self.skipped["late"][f"{link.intf1.node} to {link.intf2.node}"] = None

        def record_options(interface: Any, **options: Any) -> Any:
            given = {key: value for key, value in options.items() if value is not None}
            self._add_step(interface, options=given)
            return configure(interface, **options)

        def shape(
            interface: Any, bw: Any = None, delay: Any = None, jitter: Any = None, loss: Any = None, **options: Any
        ) -> Any:
            result = record_options(interface, bw=bw, delay=delay, jitter=jitter, loss=loss, **options)
            return result | {"tcoutputs": [], "parent": " parent 10:1 "}

        Link.__init__ = create_link
        Intf.config = record_options
        TCIntf.config = shape
        Intf.updateIP = Intf.IP
        Intf.updateMAC = Intf.MAC

    def _patch_network(self) -> None:
        create = Mininet.__init__
        build = Mininet.buildFromTopo
        start = Mininet.start
        draw_mac = Mininet.randMac

        def create_network(net: Any, *args: Any, **options: Any) -> None:
            if self.links:
                self.finish("it creates a second network")
            create(net, *args, **options)

        def build_from_topo(net: Any, topo: Any = None) -> None:
            if hasattr(topo, "g"):  # Mininet accepts any object with the methods of a `Topo`
                self.added += [*self.nodes, *map(str, topo.g.nodes())]
            build(net, topo)

        def start_network(net: Any) -> None:
            start(net)
            self.is_started = True
            self.timeline.start_network()
            self._note_progress()

        def record_mac() -> str:
            mac = str(draw_mac())
            self.random_macs.add(mac)
            return mac

        def iperf(*_: Any, l4Type: str = "TCP", **__: Any) -> list[str]:
            self.num_workloads += 1
            self.timeline.start_program(self.timeline.now)
            self.timeline.wait()
            self.skipped["harmless"]["iperf"] = None
            return ["0 Mbits/sec"] * (2 if l4Type == "TCP" else 3)

        def read_input(prompt: str = "") -> str:
            if not self.is_started:
                raise EOFError("EOF when reading a line")
            self.finish("it waits for input")

        def open_cli(*_: Any, script: str | None = None, **__: Any) -> None:
            self.is_started = True
            self.num_workloads += 1
            self._wait(math.inf)
            if script:
                self.skipped["command"][str(script)] = None

        def ping(*_: Any, **__: Any) -> float:
            self.clock.slept += PING_TIME
            self._wait(0.0)
            return 0.0

        def ping_full(*_: Any, **__: Any) -> list[Any]:
            ping()
            return []

        def stop(*_: Any, **__: Any) -> None:
            if self.links:
                self.finish("")

        def pause() -> None:
            self.timeline.wait()
            stop()

        def set_static_arp(_: Any) -> None:
            self.has_static_arp = True

        Mininet.__init__ = create_network
        Mininet.staticArp = set_static_arp
        Mininet.buildFromTopo = build_from_topo
        Mininet.start = start_network
        CLI.__init__ = open_cli
        Mininet.stop = stop
        vars(signal)["pause"] = pause
        Mininet.init = Mininet.startTerms = Mininet.runCpuLimitTest = do_nothing
        Mininet.randMac = staticmethod(record_mac)
        Mininet.ping = ping
        Mininet.pingFull = ping_full
        Mininet.iperf = iperf
        for name in ("delLink", "delNode"):
            setattr(Mininet, name, self._skip_once_started(getattr(Mininet, name)))
        vars(builtins)["input"] = read_input

    def _patch_utilities(self) -> None:
        def run(*args: Any, **_: Any) -> tuple[str, str, int]:
            Node.sendCmd(None, *args)
            return Node.waitOutput(None), "", 0

        def monitor(*_: Any, **__: Any) -> list[Any]:
            self.timeline.wait()
            return []

        replace_everywhere(util.pmonitor, monitor)
        replace_everywhere(util.errRun, run)
        replace_everywhere(util.numCores, lambda: 1)
        replace_everywhere(util.waitListening, lambda *_, **__: True)
        for function in (term.makeTerm, term.runX11):
            replace_everywhere(function, lambda *_, **__: [])
        for function in (util.makeIntfPair, util.fixLimits, moduledeps.pathCheck, mininet.clean.cleanup):
            replace_everywhere(function, do_nothing)
        mininet.clean.Cleanup.cleanup = do_nothing

    def _skip_once_started(self, method: Callable[..., None]) -> Callable[..., None]:
        def call(*args: Any, **options: Any) -> None:
            if self.is_started:
                self.skipped["command"][method.__name__] = None
            else:
                method(*args, **options)

        return call

    def _skip_background_tasks(self, cls: Any) -> None:
        """Skip the script's threads or processes, whose order would not repeat. Only their changes of links count."""
        real_start = cls.start

        def start(task: Any) -> None:
            if not is_user_file(sys._getframe(1).f_code.co_filename):
                real_start(task)
                return
            function = getattr(task, "function", task._target)  # the former is a Timer's
            name = getattr(function, "__name__", type(task).__name__)
            task.terminate = task.kill = do_nothing
            task.join = lambda *_, **__: self.timeline.wait()
            if self.may_shape(name) and not self.is_in_thread and self.num_unfinished < threads.MAX_UNFINISHED:
                self._observe_task(task, name)
            else:
                self.timeline.start_program(self.timeline.now)
                self.skipped["task" if self.may_shape(name) else "harmless task"][name] = None

        cls.start = start

    def _observe_task(self, task: Any, name: str) -> None:
        """Record the steps of a thread or process that may change links."""
        lists = self._list_step_lists()
        start = self.timeline.now

        def prepare(finish: threads.Finish) -> None:
            self.finish = finish
            self.is_in_thread = True
            self.skipped.clear()
            for steps in lists:
                steps.clear()

        def describe(reason: str) -> dict[str, Any]:
            has_omissions = any(category != "harmless" for category in self.skipped)
            has_other_devices = len(self._list_step_lists()) != len(lists)
            return {"steps": lists, "is_complete": not (reason or has_omissions or has_other_devices)}

        result = threads.observe(task, prepare, describe) or {"steps": [], "is_complete": False}
        for steps, added in zip(lists, result["steps"], strict=False):
            steps += added
        if not any(result["steps"]):
            self.timeline.start_program(start)
        if not result["is_complete"]:
            self.num_unfinished += 1
            self.skipped["task"][name] = None

    def _list_step_lists(self) -> list[list[dict[str, Any]]]:
        """Return the lists of steps of all interfaces and other devices."""
        lists = list(self.device_steps.values())
        for link in self.links:
            for steps in (self.steps, self.ingress_steps, self.status_steps):
                lists += [steps[link.intf1], steps[link.intf2]]
        return lists

    def _wait(self, seconds: float) -> None:
        self.timeline.wait(seconds)
        self._note_progress()

    def _note_progress(self) -> None:
        self.num_repeats += 1
        if self.num_repeats > MAX_REPEATS + 20 * len(self.links):
            self.finish("it loops without end")
        if self.is_started:
            signal.alarm(threads.IDLE_TIMEOUT if self.is_in_thread else IDLE_TIMEOUT)

    def _record(self, node: Any, text: str) -> Callable[[], None]:
        """Record a command line of a node, or of the machine itself if `node` is None. Return how to wait for it."""
        if not (_is_called_by_script() or re.search(r"\btc\s", text)):  # a library may shape links for the script
            return do_nothing
        self._note_progress()
        previous: Command | None = None
        is_compound = False
        time = end = self.timeline.now
        ends_with_wait = False
        for command in split_commands(text):
            if node and command.is_program:
                time = self.timeline.start_program(time)  # the first program restarts a clock that had become unknown
                end = min(end, time)
            is_compound = is_compound or command.is_compound
            if command.program == "tc" and command.device and not command.is_harmless:
                self._record_tc(node, command, previous, is_compound, time)
                previous = command
            else:
                previous = None
                self._record_other(node, command, time)
            if command.duration or command.program == "ping":
                self.timeline.note_use()
            time += command.duration
            if command.terminator == "&":  # the shell continues without waiting
                time = end
            elif command.terminator:
                end = time
                ends_with_wait = command.duration > 0
        return partial(self.timeline.wait_until, end, is_use=ends_with_wait)

    def _record_other(self, node: Any, command: Command, time: float) -> None:
        """Record a command that is not one of tc's for a device."""
        if (status := command.link_status) and (interface := self._find_interface(node, status[0])):
            self.status_steps[interface].append(self._stamp({"is_up": status[1]}, time))
            return
        if command.shapes:
            self.skipped["shaping"][f"{command.program} on line {self.locate()[1]}"] = None
        elif command.wraps_tc:
            self.skipped["wrapped"][f"line {self.locate()[1]}"] = None
        elif not command.is_harmless:
            self.skipped["command"][command.label] = None
        elif node and command.sets_arp_entry:
            self.arp_entries[node.name].update(command.arguments)
        elif command.program[:1].isalnum():
            self.skipped["harmless"][command.program] = None
        if command.program == "ping":
            self.clock.slept += PING_TIME
        elif command.program == "sleep":
            with suppress(ValueError, IndexError):
                self.clock.slept += float(command.arguments[0])
        if node and command.enables_forwarding:
            self.routers.add(node.name)
        if node and command.is_workload:
            self.num_workloads += 1

    def _record_tc(self, node: Any, command: Command, previous: Command | None, is_compound: bool, time: float) -> None:
        """Record a tc command. `previous` is the command before it on its line, if that also changes a qdisc."""
        follows_tc = previous is not None and previous.device == command.device
        # The failure of any tc command but a deletion has its own warning.
        follows_success = previous is not None and not {"del", "delete"}.intersection(previous.arguments)
        is_conditional = command.is_fallback or (command.needs_success and not follows_success)
        step = {
            "tc": command.arguments,
            "is_fallback": command.is_fallback,
            "is_conditional": is_conditional or is_compound,
            "follows_tc": follows_tc and not is_compound,
        }
        interface = self._find_interface(node, command.device)
        if interface is None:
            self.device_steps[f"{command.device} on {_name_namespace(node)}"].append(self._stamp(step, time))
            return
        steps = self.ingress_steps if command.is_ingress else self.steps
        steps[interface].append(self._stamp(step, time))
        owner = interface.node
        if isinstance(owner, OVSSwitch) and not self.is_started and owner.name not in self.started_switches:
            self.skipped["early"][interface.name] = None

    def _find_interface(self, node: Any, device: str) -> Any:
        """Return the end of a link that has this name in a node's namespace, or None."""
        if node and node.inNamespace:
            owners = [node]
        else:
            owners = [other for other in self.nodes.values() if not other.inNamespace]
        for owner in owners:
            interface = owner.nameToIntf.get(device)
            if interface and interface.link:
                return interface
        return None

    def _add_step(self, interface: Any, **step: Any) -> None:
        self.steps[interface].append(self._stamp(step, self.timeline.now))

    def _stamp(self, step: dict[str, Any], time: float) -> dict[str, Any]:
        """Add its line and time to a step. `time` and `num_workloads` decide whether it is part of the set-up."""
        step = {**step, "line": self.locate()[1], "time": self.clock.slept, "num_workloads": self.num_workloads}
        return step | self.timeline.stamp(time) | {"is_in_thread": self.is_in_thread}

    def describe(self) -> dict[str, Any]:
        """Return the nodes and links, in the format of `script.py`'s reply, and what was skipped."""
        for steps in self._list_step_lists():
            for step in steps:
                self.timeline.resolve(step)
        links = []
        for link, (file, line) in self.links.items():
            ends = (link.intf1, link.intf2)
            if all(end and end.link and end.node.name in self.nodes for end in ends):
                links.append({"interfaces": list(map(self._describe_interface, ends)), "file": file, "line": line})
        names = sorted(self.nodes, key=lambda name: util.natural(name.casefold()))
        nodes = [self._describe_node(self.nodes[name]) for name in names]
        return {
            "nodes": nodes,
            "links": links,
            "devices": self.device_steps,
            "skipped": self.skipped,
            "order": list(self.nodes),
            "added": list(dict.fromkeys([*self.added, *self.nodes])),
            "static_arp": self._describe_static_arp(nodes),
        }

    def _describe_static_arp(self, nodes: list[dict[str, Any]]) -> str:
        """Return whether "all" or only "some" hosts have ARP entries for each other; empty if none has any."""
        if self.has_static_arp:
            return "all"
        if not self.arp_entries:
            return ""
        addresses = {node["name"]: node["ip"].partition("/")[0] for node in nodes if not node["is_switch"]}
        for name, own in addresses.items():
            if set(addresses.values()) - {own} - self.arp_entries[name]:
                return "some"
        return "all"

    def _describe_node(self, node: Any) -> dict[str, Any]:
        is_switch = isinstance(node, Switch)
        interface = None if is_switch or not node.intfs else node.defaultIntf()
        ip = f"{interface.ip}/{interface.prefixLen}" if interface and interface.ip else node.params.get("ip")
        mac = interface.mac if interface and interface.mac not in self.random_macs else node.params.get("mac")
        options = [key for key, value in node.params.items() if value and key not in _DEFAULT_OPTIONS]
        if ip and not re.fullmatch(r"10\.0\.\d+\.\d+/8", str(node.params.get("ip"))):  # Mininet's default
            options.append("ip")
        is_standard = type(node) in (Host, Docker, CPULimitedHost) or (is_switch and _is_stock(node))
        return {
            "name": node.name,
            "is_switch": is_switch,
            "is_host_class": isinstance(node, Host) and node.name not in self.routers,
            "is_outside": not is_switch and not node.inNamespace,
            "cls": "" if is_standard else type(node).__name__,
            "options": options,
            "ip": str(ip or ""),
            "mac": str(mac or ""),
            "dpid": str(node.dpid) if is_switch else "",
        }

    def _describe_interface(self, interface: Any) -> dict[str, Any]:
        custom = {f"the commands of {type(interface).__name__}": True} if has_custom_shaping(interface) else {}
        return {
            "node": interface.node.name,
            "name": interface.name,
            "port": interface.node.ports[interface],
            "is_shaped": isinstance(interface, TCIntf),
            "options": custom,
            "steps": self.steps[interface],
            "status": self.status_steps[interface],
            "ingress": self.ingress_steps[interface],
            "namespace": _name_namespace(interface.node),
        }


def _name_namespace(node: Any) -> str:
    return str(node.name) if node and node.inNamespace else "the machine itself"


def _is_stock(node: Any) -> bool:
    return type(node).__module__.startswith("mininet.")


def _is_called_by_script() -> bool:
    """Return whether the current command is the script's, rather than one that Mininet or a library needs."""
    for frame, _ in traceback.walk_stack(sys._getframe()):
        file = frame.f_code.co_filename
        if is_user_file(file):
            return True
        if file.startswith(MININET):
            if frame.f_code.co_name not in _COMMAND_WRAPPERS.split():
                return False
        elif not file.startswith(TESTBED) and frame.f_globals.get("__name__") not in ("subprocess", "os"):
            return False
    return False
