"""Helpers for killing commands mid-run and detecting leaked resources."""

import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.timeout import TIMEOUT

ROOT = Path(__file__).resolve().parents[2]


def find_processes(temp_dir: Path) -> list[int]:
    """Return the PIDs of processes whose command line or environment contains `temp_dir`."""
    pids = []
    for entry in Path("/proc").glob("[0-9]*"):
        try:
            content = (entry / "cmdline").read_bytes() + (entry / "environ").read_bytes()
        except OSError:
            continue  # the process exited or belongs to another user
        if str(temp_dir).encode() in content and int(entry.name) != os.getpid():
            pids.append(int(entry.name))
    return pids


def _list_kernel_resources(temp_dir: Path) -> set[str]:
    """Return the host's network interfaces and named network namespaces, and the mounts that refer to `temp_dir`."""
    names = [path.name for path in Path("/sys/class/net").iterdir()]
    links = [f"link {name}" for name in names if not re.fullmatch("(br-|veth)[0-9a-f]+", name)]  # ignore Docker's
    namespaces = [f"namespace {path.name}" for path in Path("/run/netns").glob("*")]
    mounts = [line for line in Path("/proc/self/mountinfo").read_text().splitlines() if str(temp_dir) in line]
    return {*links, *namespaces, *mounts}


def read_cgroup(pid: int | str) -> str:
    return Path(f"/proc/{pid}/cgroup").read_text()


def wait_until(condition: Callable[[], bool], seconds: float = TIMEOUT) -> bool:
    """Poll a condition and return whether it became true before the timeout."""
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(0.05)
    return True


@contextmanager
def assert_no_leaks(temp_dir: Path) -> Iterator[None]:
    """Assert that commands with `temp_dir` as their TMPDIR leak no files, processes or kernel resources."""
    before = _list_kernel_resources(temp_dir)
    yield
    assert list(temp_dir.iterdir()) == []
    assert wait_until(lambda: not find_processes(temp_dir), 10), find_processes(temp_dir)
    assert wait_until(lambda: _list_kernel_resources(temp_dir) <= before, 10), _list_kernel_resources(temp_dir) - before


class Command:
    """A `testbed run FILE` process with `temp_dir` as its TMPDIR."""

    def __init__(self, file: Path, temp_dir: Path, *options: str) -> None:
        self.temp_dir = temp_dir
        self._process = subprocess.Popen(
            [sys.executable, "-m", "testbed", "run", file.name, "--results", "results", "--log-level=debug", *options],
            env=build_env(temp_dir), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True,
            cwd=file.parent, stderr=subprocess.STDOUT, start_new_session=True,
        )  # fmt: skip
        self.output = ""

    def wait_for_state(self, state: str) -> None:
        """Read output until a run enters `state`."""
        assert self._process.stdout is not None
        for line in self._process.stdout:
            self.output += line
            if f": {state}, " in line:
                return
        raise AssertionError(f"no run entered the state {state}:\n{self.output}")

    def kill(self) -> None:
        """Kill the main process with SIGKILL."""
        self._process.kill()
        self._process.communicate()

    def signal_group(self, signum: signal.Signals, times: int) -> None:
        """Signal the process group repeatedly, like a user pressing Ctrl-C several times."""
        for _ in range(times):
            os.killpg(self._process.pid, signum)
            time.sleep(0.05)

    def wait(self) -> int:
        """Wait for the process and return its exit code."""
        try:
            self.output += self._process.communicate(timeout=TIMEOUT)[0]
        except subprocess.TimeoutExpired:
            self.kill()  # it would slow down all later tests
            raise
        return self._process.returncode

    def find_descendants(self, *args: str) -> list[int]:
        """Return the PIDs of descendants whose command line contains all of `args`."""
        return [pid for pid in _iter_descendants(self._process.pid) if set(args) <= set(read_cmdline(pid))]


def build_env(temp_dir: Path) -> dict[str, str]:
    """Return the environment for a command with `temp_dir` as its TMPDIR."""
    return {**os.environ, "TMPDIR": str(temp_dir), "PYTHONPATH": str(ROOT)}


def read_cmdline(pid: int) -> list[str]:
    return Path(f"/proc/{pid}/cmdline").read_text().split("\0")


def list_children(pid: int) -> list[int]:
    return [int(child) for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]


def _iter_descendants(pid: int) -> Iterator[int]:
    for child in list_children(pid):
        yield child
        yield from _iter_descendants(child)


def clean(temp_dir: Path, *options: str) -> tuple[int, list[str]]:
    """Run `testbed clean` with `temp_dir` as TMPDIR, and return the exit code and the output lines that mention it."""
    result = subprocess.run(
        [sys.executable, "-m", "testbed", "clean", *options], env=build_env(temp_dir), capture_output=True, text=True,
        timeout=TIMEOUT, check=False,
    )  # fmt: skip
    return result.returncode, [line for line in result.stdout.splitlines() if str(temp_dir) in line]


def kill(pid: int) -> None:
    os.kill(pid, signal.SIGKILL)
