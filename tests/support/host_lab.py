"""Machines for the hosts engine that share nothing: namespaces on a private bridge.

Each host has its own address, name, monotonic clock, home and copy of the project, and cannot see those of the others.
The hosts share a PID namespace, so that a process which outlives its command can be found.
"""

import os
import shlex
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from testbed.engines.live.run_process import get_userns_options
from testbed.paths import PROJECT
from tests.support.certificates import create_certificates

TOKEN = "a7c1e0d94b6f4328b5d0"
MASTER_ADDR, MASTER_PORT = "10.9.0.1", 29500
TIMEOUT = 600.0
"""Seconds after which a test gives up. No test depends on how long anything takes."""
WITH_REPORT, WITHOUT_REPORT = "testbed", "tests.support.without_report"


def wait_until(condition: Callable[[], object], description: str) -> None:
    deadline = time.monotonic() + TIMEOUT
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting until {description}"
        time.sleep(0.1)


class Command:
    """A command on a host, with its output in a file."""

    def __init__(self, argv: Sequence[str], log: Path) -> None:
        self._log = log
        with log.open("w") as file:
            self.process = subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=file, stderr=subprocess.STDOUT)

    @property
    def output(self) -> str:
        return self._log.read_text()

    def wait(self) -> int:
        return self.process.wait(TIMEOUT)


class Lab:
    """The hosts `machine0`, `machine1` and so on, at 10.9.0.1, 10.9.0.2 and so on."""

    def __init__(self, root: Path, size: int, files: Mapping[str, str]) -> None:
        self.root, self.size = root, size
        self._commands: list[Command] = []
        script = ["set -e", "mount -t tmpfs none /run", "ip link add hub type bridge", "ip link set hub up"]
        for rank in range(size):
            for name in ("home", "tmp", "project"):
                (root / f"host{rank}" / name).mkdir(parents=True)
            for name, text in files.items():
                (self.get_project(rank) / name).write_text(text)
            script += [
                f"ip netns add h{rank}",
                f"ip link add p{rank} type veth peer name eth0 netns h{rank}",
                f"ip link set p{rank} master hub up",
                f"ip -n h{rank} address add 10.9.0.{rank + 1}/24 dev eth0",
                f"ip -n h{rank} link set eth0 up",
                f"ip -n h{rank} link set lo up",
            ]
        script += ["echo ready", "exec cat"]
        isolate = ["unshare", *get_userns_options(), "--net", "--mount-proc", "--pid", "--fork", "--kill-child"]
        self._hub = subprocess.Popen(
            [*isolate, "sh", "-c", "\n".join(script)], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )
        assert self._hub.stdout and self._hub.stdout.readline() == "ready\n", "the namespaces cannot be created"
        self._namespace = os.readlink(f"/proc/{self._hub.pid}/ns/pid_for_children")
        namespaces = f"/proc/{self._hub.pid}/ns"
        self._enter = ["nsenter", f"--net={namespaces}/net", f"--mount={namespaces}/mnt"]
        self._enter.append(f"--pid={namespaces}/pid_for_children")
        if get_userns_options():
            self._enter += [f"--user={namespaces}/user", "--preserve-credentials"]

    def __enter__(self) -> Lab:
        return self

    def __exit__(self, *_: object) -> None:
        self._hub.communicate(timeout=TIMEOUT)  # the end of its input ends every process in the namespace
        for command in self._commands:
            command.wait()

    def get_project(self, rank: int) -> Path:
        return self.root / f"host{rank}" / "project"

    def configure(self, command: str) -> None:
        """Run a command beside the bridge, whose port to host N is `pN`. `ip -n hN` configures that host."""
        subprocess.run([*self._enter, *shlex.split(command)], check=True, timeout=TIMEOUT)

    def start(self, rank: int, argv: Sequence[str], **environment: str) -> Command:
        """Start a command in a host's project."""
        own = self.root / f"host{rank}"
        variables = {"PATH": os.environ["PATH"], "PYTHONPATH": str(PROJECT), "TESTBED_STRICT": "1", "LAB_HOST": rank}
        variables |= {"HOME": own / "home", "TMPDIR": own / "tmp", "TESTBED_TOKEN": TOKEN, **environment}
        others = [self.root / f"host{other}" for other in range(self.size) if other != rank]
        script = [f"mount -t tmpfs none {shlex.quote(str(path))}" for path in ["/dev/shm", *others]]
        script += [f"hostname machine{rank}", f"cd {shlex.quote(str(own / 'project'))}", 'exec "$@"']
        isolate = ["unshare", "--mount", "--uts", "--ipc", "--time", "--monotonic", str(1000 * rank), "--fork"]
        env = ["env", "-i", *(f"{name}={value}" for name, value in variables.items())]
        host = ["ip", "netns", "exec", f"h{rank}", *isolate, "sh", "-ec", "\n".join(script), "-"]
        command = Command([*self._enter, *host, *env, *argv], self.root / f"{len(self._commands)}.log")
        self._commands.append(command)
        return command

    def run_testbed(self, rank: int, *arguments: str, module: str = WITHOUT_REPORT, **environment: str) -> Command:
        """Start `testbed run` on a host, as any launcher would."""
        launch = {"RANK": str(rank), "WORLD_SIZE": str(self.size), "MASTER_ADDR": MASTER_ADDR}
        launch["MASTER_PORT"] = str(MASTER_PORT)
        argv = [sys.executable, "-m", module, "run", *arguments, "--engine", "hosts"]
        return self.start(rank, argv, **launch | environment)

    def run_everywhere(self, *arguments: str, module: str = WITHOUT_REPORT) -> list[Command]:
        return [self.run_testbed(rank, *arguments, module=module) for rank in range(self.size)]

    def create_certificates(self) -> dict[str, str]:
        """Give each host its files for TLS, and return the environment that selects them."""
        create_certificates([self.get_project(rank) / "tls" for rank in range(self.size)])
        return {"TESTBED_TLS": "tls"}

    def torchrun(self, *arguments: str, **environment: str) -> list[Command]:
        """Start `testbed run` on every host with the real torchrun."""
        launcher = [sys.executable, "-m", "torch.distributed.run", "--nnodes", str(self.size)]
        launcher += ["--rdzv-endpoint", f"{MASTER_ADDR}:{MASTER_PORT}"]
        command = ["-m", WITHOUT_REPORT, "run", *arguments, "--engine", "hosts"]
        return [
            self.start(rank, [*launcher, "--node-rank", str(rank), *command], **environment)
            for rank in range(self.size)
        ]

    def list_processes(self, rank: int | None = None) -> dict[int, str]:
        """Return the command lines of the live processes of one host or of all, oldest first."""
        marker = b"LAB_HOST=" if rank is None else f"LAB_HOST={rank}\0".encode()
        processes = {}
        for path in sorted(Path("/proc").glob("[0-9]*"), key=lambda path: int(path.name)):
            with suppress(OSError):
                if os.readlink(path / "ns" / "pid") == self._namespace and marker in (path / "environ").read_bytes():
                    processes[int(path.name)] = (path / "cmdline").read_text().replace("\0", " ")
        return processes

    def kill_command(self, rank: int) -> None:
        """Kill a host's `testbed run`, and none of its children."""
        pid = next(pid for pid, line in self.list_processes(rank).items() if "--engine hosts" in line)
        os.kill(pid, signal.SIGKILL)
