"""Switches that obey a user's controller, and the supervision of that controller.

A watchdog process starts the controller and reports a crash or a storm. It has a higher priority than the rest of the
run, because virtual time stands still during a storm on links without delay, so that no timer would expire.

The network check runs on a copy of the network with routers, so that the application does not see it. Quoted RTTs, the
estimated error of `scale` and the links of `every` events follow the shortest paths, whatever the controller chooses.
"""

import json
import os
import select
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

from testbed.engines.mininet.namespaces import use_netns
from testbed.engines.mininet.sdn import reachability
from testbed.engines.mininet.sdn.app_main import READY, REST_WARNING
from testbed.engines.mininet.sdn.fabric import Switches
from testbed.engines.mininet.sdn.storms import StormDetector
from testbed.engines.mininet.sdn.workspace import Workspace
from testbed.engines.mininet.shaping import ShapingError, verify_port
from testbed.network.controller import ERRORS_FILE, LOG_FILE
from testbed.network.plan import Plan, Port
from testbed.spec.serialisation import serialise
from testbed.system.pidfd import pidfd_open

_START_TIMEOUT = 60.0
_STOP_TIMEOUT = 60.0
_REFRESH_INTERVAL = 1.0
"""Seconds after which the controller sees the files that other processes have created."""
_WATCHDOG_PRIORITY = 50
_MAX_LISTED_PAIRS = 4


class ControllerError(RuntimeError):
    """The user's controller did not make the network usable."""


class UserFabric(Switches):
    """Switches that forward nothing until `start_controller` is called, which should follow the shaping."""

    def __init__(self, plan: Plan) -> None:
        super().__init__(plan)
        assert plan.sdn_network is not None and plan.controller is not None
        self._network = plan.sdn_network
        self._controller = plan.controller
        self._directory = self._ovs.rundir
        self._watchdog_pid: int | None = None
        self._workspace: Workspace | None = None
        """The controller's files, in the watchdog process."""
        self._reported: set[str] = set()

    def start_controller(self, directory: Path, seed: int, on_failure: Callable[[str], None]) -> None:
        """Start the controller, and wait until all switches have connected and the warm-up has passed.

        Args:
            directory: Directory that receives the controller's log and the files that it writes.
            seed: Seed of its `random` module.
            on_failure: Called in another process with the cause of a later crash or storm.

        Raises:
            ControllerError: If the controller does not start.
        """
        self._directory = directory.absolute()
        _enlarge_arp_cache(len(self._plan.hosts) ** 2)
        read_fd, write_fd = os.pipe()
        self._watchdog_pid = os.fork()
        if self._watchdog_pid == 0:
            try:
                self._run_watchdog(seed, write_fd, on_failure)
            except Exception as error:
                on_failure(f"the controller cannot be supervised: {error!r}")
            finally:
                os._exit(0)
        os.close(write_fd)
        with open(read_fd, "rb", buffering=0) as pipe:
            poll = select.poll()
            poll.register(pipe, select.POLLIN)
            if not poll.poll(1000 * _START_TIMEOUT):
                problem = f"the switches did not connect to the controller within {_START_TIMEOUT:g} s"
                raise ControllerError(f"{problem}; check that its constructor returns, and see {LOG_FILE}")
            reply = pipe.read(4096).decode()
        if reply != READY:
            raise ControllerError(reply or "the controller could not be started")
        time.sleep(self._controller.warmup)

    def start_interactively(self) -> None:
        """Start the controller for the Mininet CLI, and print its failures instead of raising them."""
        log = self._directory / LOG_FILE
        os.environ["CONTROLLER_LOG"] = str(log)
        print("Starting the controller; to read its log: sh tail $CONTROLLER_LOG", flush=True)
        report = partial(print, "***", flush=True)
        try:
            self.start_controller(self._directory, 1, report)
        except ControllerError as error:
            report(error)
        self.print_warnings()

    def print_warnings(self) -> None:
        """Print the new warnings for the Mininet CLI."""
        for text in self.take_warnings():
            print("*** Warning:", text, flush=True)

    def take_warnings(self) -> list[str]:
        """Return the controller's warnings and the errors that it survived, except those that were returned before."""
        report = self._read_report()
        texts = ["; ".join(warning) for warning in report["warnings"]]
        texts += [f"The controller continued after an error: {error}" for error in report["errors"]]
        new = [text for text in texts if text not in self._reported]
        self._reported.update(new)
        return new

    def _read_report(self) -> Any:
        try:
            return json.loads((self._directory / ERRORS_FILE).read_text())
        except FileNotFoundError:
            return {"errors": [], "warnings": []}

    def require_reachable(self, net: Any, pairs: Sequence[tuple[str, str]], on_progress: Callable[[], None]) -> None:
        """Wait until the controller connects all pairs of hosts, or raise `ControllerError`."""
        max_rtt = max((path.round_trip for path in self._plan.expectations), default=0.0)
        unreachable = reachability.find_unreachable(net, pairs, 1.5 + 4 * max_rtt, on_progress)
        if not unreachable:
            return
        self.finish()
        examples = ", ".join(f"{source} to {target}" for source, target in unreachable[:_MAX_LISTED_PAIRS])
        problem = f"the controller leaves {len(unreachable)} of {len(pairs)} pairs of hosts unreachable ({examples})"
        raise ControllerError(f"{problem}; {self._diagnose(net, *unreachable[0])}; see {LOG_FILE}")

    def require_shaping(self, net: Any, ports: Iterable[Port] | None = None) -> None:
        """Raise `ControllerError` unless the switches shape `ports`, which are by default the plan's, as they say."""
        switches = {router.name for router in self._plan.routers}
        for port in self._plan.ports if ports is None else ports:
            try:
                verify_port(net, port, switches)
            except ShapingError as error:
                self.finish()
                raise ControllerError(
                    f"the controller replaced the shaping of port {port.name} ({error.port}), so the link no longer "
                    "has its bandwidth and delay; use OpenFlow meters instead of tc or ovs-vsctl"
                ) from None

    def _diagnose(self, net: Any, source: str, target: str) -> str:
        """Return the most likely reason why `source` cannot reach `target`."""
        report = self._read_report()
        if report["errors"]:
            return f"its first error was {report['errors'][0]}"
        if list(REST_WARNING) in report["warnings"]:
            return f"its REST interface is not served, so {REST_WARNING[1]}"
        with use_netns(net[source].namespace):
            neighbours = Path("/proc/thread-self/net/arp").read_text()
        if net[target].MAC() in neighbours:
            return "addresses are resolved, but TCP is not forwarded in both directions"
        return (
            'ARP gets no answer: if the application only monitors, also list "ryu.app.simple_switch_13", '
            'and if it expects "mn --arp", set "static_arp: true"'
        )

    def schedule_sampling(self, records_dir: Path, start: float, times: Sequence[float]) -> None:
        """Log the start of training. No counters are sampled, because the applications would receive the replies."""
        self._log(f"training starts at {start:.3f}")

    def end_sampling(self, time: float) -> None:
        """Do nothing: no counters are sampled."""

    def finish(self) -> None:
        """Stop the controller and its watchdog, which first saves the controller's files."""
        if self._watchdog_pid is not None:
            with suppress(ProcessLookupError, ChildProcessError):
                _terminate(self._watchdog_pid)
                os.killpg(self._watchdog_pid, signal.SIGKILL)
                os.waitpid(self._watchdog_pid, 0)
            self._watchdog_pid = None

    def stop(self) -> None:
        """Stop the controller and the switches."""
        self.finish()
        super().stop()

    def _run_watchdog(self, seed: int, parent_fd: int, on_failure: Callable[[str], None]) -> None:
        """Start the controller, write the outcome to `parent_fd`, and wait for its first failure."""
        os.setsid()  # shields both processes from Ctrl-C in the Mininet CLI
        process = self._spawn_controller(seed, self._enter_workspace())

        def stop(*_: object) -> None:
            process.kill()
            self._save_outputs()
            os._exit(0)

        signal.signal(signal.SIGTERM, stop)
        assert process.stdout is not None
        if os.sched_getscheduler(0) == os.SCHED_FIFO:
            os.sched_setparam(0, os.sched_param(_WATCHDOG_PRIORITY))
        failure = _read_failure(process)
        poll = select.poll()
        poll.register(process.stdout, select.POLLIN)
        storms = StormDetector(self._plan, self.namespace) if self._network.has_unknown_routes else None
        if storms is not None:
            poll.register(storms, select.POLLIN)
        if failure:
            self._save_outputs()
        os.write(parent_fd, (failure or READY).encode())
        if failure:
            return
        while not failure:
            fd = self._wait(poll)
            if storms is None or fd != storms.fileno():
                failure = _read_failure(process)
            elif storm := storms.inspect_frame():
                self._save_outputs()
                on_failure(storm)
                process.kill()
                self._cut_links()
                return
        self._save_outputs()
        on_failure(failure)

    def _wait(self, poll: select.poll) -> int:
        """Keep the controller's files up to date until a descriptor is ready, and return it."""
        while True:
            if self._workspace is not None:
                self._workspace.refresh()
            if events := poll.poll(1000 * _REFRESH_INTERVAL):
                return events[0][0]

    def _enter_workspace(self) -> Path:
        """Prepare the controller's files, and return its working directory."""
        if not self._controller.files:
            return self._directory
        self._workspace = Workspace(self._controller, self._directory, self._ovs.rundir)
        for text in self._workspace.enter():
            self._log(text)
        return self._workspace.cwd

    def _save_outputs(self) -> None:
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        try:
            if self._workspace is not None:
                self._workspace.save_outputs()
        except OSError as error:
            self._log(f"the controller's files were not saved: {error}")

    def _log(self, text: str) -> None:
        with (self._directory / LOG_FILE).open("a") as log:
            log.write(f"{time.monotonic():.3f} testbed: {text}\n")

    def _cut_links(self) -> None:
        """Take down the links between the switches, which ends a storm."""
        for port in self._plan.ports:
            if port.wan:
                self.set_port_state(port, up=False)

    def _spawn_controller(self, seed: int, cwd: Path) -> subprocess.Popen[bytes]:
        options = ["-S"] if sys.flags.no_site else []
        # -P: the files in the working directory must not shadow the testbed's own imports.
        command = [sys.executable, *options, "-BPu", "-m", "testbed.engines.mininet.sdn.app_main"]
        with (self._directory / LOG_FILE).open("ab") as log, use_netns(self.namespace):
            process = subprocess.Popen(
                command, bufsize=0, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, cwd=cwd
            )
        num_switches = sum(router.dpid is not None for router in self._plan.routers)
        config = {
            "controller": serialise(self._controller),
            "switches": num_switches,
            "seed": seed,
            "directory": str(self._directory),
        }
        assert process.stdin is not None
        with process.stdin:
            process.stdin.write(json.dumps(config).encode())
        return process


def _terminate(pid: int) -> None:
    """Ask a process to exit, and wait for it for a limited time."""
    with open(pidfd_open(pid), "rb", buffering=0) as process:
        os.kill(pid, signal.SIGTERM)
        poll = select.poll()
        poll.register(process, select.POLLIN)
        poll.poll(1000 * _STOP_TIMEOUT)


def _read_failure(process: subprocess.Popen[bytes]) -> str | None:
    """Wait for the controller's next report, and return an error message unless it is `READY`."""
    assert process.stdout is not None
    line = process.stdout.readline().decode().strip()
    if line == READY:
        return None
    if line:
        return f"the controller crashed: {line}; see {LOG_FILE}"
    code = process.wait()
    status = signal.Signals(-code).name if code < 0 else f"exit code {code}"
    return f"the controller exited ({status}); see {LOG_FILE}"


def _enlarge_arp_cache(num_entries: int) -> None:
    """Make room in the ARP cache, which all namespaces share. Only a guest's initial namespace has these settings."""
    for level in (1, 2, 3):
        path = Path(f"/proc/sys/net/ipv4/neigh/default/gc_thresh{level}")
        with suppress(OSError):
            path.write_text(str(int(path.read_text()) + num_entries))
