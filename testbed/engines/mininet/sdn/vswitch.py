"""Open vSwitch daemons for one network, with a private run directory and network namespace."""

import os
import shutil
import subprocess
import tempfile
import time
from pathlib import Path

from testbed.engines.mininet.namespaces import use_netns
from testbed.network.plan import Plan

PORT = 6653
"""TCP port of the controller, on the loopback interface of the switch namespace."""
PROGRAMS = ("ovsdb-tool", "ovsdb-server", "ovs-vswitchd", "ovs-vsctl")
SCHEMA = Path("/usr/share/openvswitch/vswitch.ovsschema")
_MAX_IFNAME_LENGTH = 15
_TIMEOUT = 60
"""Timeout in seconds for creating all bridges."""
_MAX_IDLE = 10**9
"""Idle timeout of cached datapath flows in milliseconds. It is long because a cache miss delays the packet."""
_MIN_UPTIME = 10.5
"""Seconds after boot before which the daemons must not start. Open vSwitch 3.1 would lose all upcalls."""
_ALL_PROTOCOLS = ",".join(f"OpenFlow1{minor}" for minor in range(6))


def name_bridge(router: str, position: int) -> str:
    """Return the name of the bridge that replaces a router, given its 1-based position in the plan."""
    return router if len(router) <= _MAX_IFNAME_LENGTH else f"bridge{position}"


def _build_controller_args(bridge: str, dpid: int, protocols: str) -> list[str]:
    """Return the arguments of ovs-vsctl that put a bridge under the controller."""
    args = ["--", "set", "bridge", bridge, f"protocols={protocols}", "fail_mode=secure"]
    args += [f"other_config:datapath-id={dpid:016x}", "mcast_snooping_enable=false"]
    args += ["--", "set-controller", bridge, f"tcp:127.0.0.1:{PORT}"]
    # No keepalives: a dead peer closes its local connection. Retry often: the first attempt may come too early.
    args += ["--", "set", "controller", bridge, "inactivity_probe=0", "max_backoff=1000"]
    return [*args, "connection_mode=out-of-band"]


class OpenVSwitch:
    """A database server and a switch daemon. Commands that fail raise RuntimeError with the daemons' logs."""

    def __init__(self, namespace: int) -> None:
        self._namespace = namespace
        # Guests have no TMPDIR, but a private tmpfs on /run.
        self.rundir = Path(tempfile.mkdtemp(prefix="switches-", dir=os.environ.get("TMPDIR", "/run")))
        # Lets ovs-vsctl and ovs-ofctl find the daemons from the Mininet CLI.
        os.environ |= {name: str(self.rundir) for name in ("OVS_RUNDIR", "OVS_LOGDIR", "OVS_DBDIR", "OVS_SYSCONFDIR")}
        self._daemons: list[subprocess.Popen[bytes]] = []

    def start(self) -> None:
        """Start both daemons. They connect to each other as soon as both are up."""
        if (remaining := _MIN_UPTIME - time.monotonic()) > 0:
            time.sleep(remaining)
        database, socket = self.rundir / "conf.db", self.rundir / "db.sock"
        self._run("ovsdb-tool", "create", str(database), str(SCHEMA))
        self._spawn("ovsdb-server", str(database), f"--remote=punix:{socket}")
        self._spawn("ovs-vswitchd", f"unix:{socket}")

    def add_bridges(self, plan: Plan) -> None:
        """Create a bridge for each router of the plan, in secure fail mode so that only controller flows apply."""
        args = ["set", "open_vswitch", ".", f"other_config:max-idle={_MAX_IDLE}"]
        for dpid, router in enumerate(plan.routers, 1):
            bridge = name_bridge(router.name, dpid)
            args += ["--", "add-br", bridge]
            if plan.controller is None:
                args += _build_controller_args(bridge, dpid, "OpenFlow13")
            elif router.dpid is not None:  # other bridges are part of a host's link, and forward by themselves
                args += _build_controller_args(bridge, router.dpid, _ALL_PROTOCOLS)
            ends = [end for veth in plan.veth_pairs for end in (veth.a, veth.b) if end.node == router.name]
            for ofport, end in enumerate(ends, 1):
                args += ["--", "add-port", bridge, end.interface]
                args += ["--", "set", "interface", end.interface, f"ofport_request={end.ofport or ofport}"]
        self._run("ovs-vsctl", "--retry", f"--timeout={_TIMEOUT}", "--no-syslog", *args)

    def stop(self) -> None:
        """Stop the daemons and remove the run directory."""
        for daemon in reversed(self._daemons):
            daemon.kill()
            daemon.wait()
        shutil.rmtree(self.rundir, ignore_errors=True)

    def _run(self, *command: str) -> None:
        with use_netns(self._namespace):
            result = subprocess.run(command, capture_output=True, text=True, check=False)
        if result.returncode:
            reason = result.stderr.strip() or f"exit status {result.returncode}"
            raise RuntimeError(f"{command[0]}: {reason}\n{self.read_logs()}")

    def _spawn(self, program: str, *arguments: str) -> None:
        options = ["--no-chdir", "--pidfile", "-vsyslog:off", "-vconsole:warn"]
        with use_netns(self._namespace), (self.rundir / f"{program}.log").open("wb") as log:
            daemon = subprocess.Popen([program, *arguments, *options], stdout=log, stderr=log, start_new_session=True)
        self._daemons.append(daemon)

    def read_logs(self) -> str:
        """Return the tail of each daemon's log."""
        return "".join(path.read_text(errors="replace")[-1000:] for path in sorted(self.rundir.glob("*.log")))
