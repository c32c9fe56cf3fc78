"""What runs could leave on a machine, and commands that are killed in the middle of one."""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


def processes_of(folder: Path) -> list[int]:
    """Processes that have the folder on their command line or in their environment."""
    found = []
    for entry in Path("/proc").glob("[0-9]*"):
        try:
            words = (entry / "cmdline").read_bytes() + (entry / "environ").read_bytes()
        except OSError:
            continue  # it ended while we looked, or is another user's
        if str(folder).encode() in words and int(entry.name) != os.getpid():
            found.append(int(entry.name))
    return found


def marks(folder: Path) -> set[str]:
    """Links and named network namespaces of this machine, and mounts that have to do with `folder`."""
    names = [path.name for path in Path("/sys/class/net").iterdir()]
    links = [f"link {name}" for name in names if not re.fullmatch("(br-|veth)[0-9a-f]+", name)]  # those are Docker's
    named = [f"namespace {path.name}" for path in Path("/run/netns").glob("*")]
    mounts = [line for line in Path("/proc/self/mountinfo").read_text().splitlines() if str(folder) in line]
    return {*links, *named, *mounts}


def control_group(pid: int | str) -> str:
    return Path(f"/proc/{pid}/cgroup").read_text()


def wait_until(what: Callable[[], bool], seconds: float = 10.0) -> bool:
    """Whether it came true in time."""
    limit = time.monotonic() + seconds
    while not what():
        if time.monotonic() > limit:
            return False
        time.sleep(0.05)
    return True


@contextmanager
def nothing_left(folder: Path) -> Iterator[None]:
    """The body may leave neither files in `folder`, its commands' TMPDIR, nor processes, nor marks."""
    before = marks(folder)
    yield
    assert list(folder.iterdir()) == []
    assert wait_until(lambda: not processes_of(folder)), processes_of(folder)
    assert wait_until(lambda: marks(folder) <= before), marks(folder) - before


class Command:
    """`testbed run FILE`, with `folder` for its temporary files."""

    def __init__(self, file: Path, folder: Path, *options: str) -> None:
        self.folder = folder
        self._process = subprocess.Popen(
            [sys.executable, "-m", "testbed", "run", file.name, "--results", "results", "--log-level=debug", *options],
            env=environment(folder), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True,
            cwd=file.parent, stderr=subprocess.STDOUT, start_new_session=True,
        )  # fmt: skip
        self.said = ""

    def until(self, state: str) -> None:
        """Wait for the next line about a run that is in that state."""
        assert self._process.stdout is not None
        for line in self._process.stdout:
            self.said += line
            if f": {state}, " in line:
                return
        raise AssertionError(f"no run came to be {state}:\n{self.said}")

    def kill(self) -> None:
        """What no program can prepare for."""
        self._process.kill()
        self._process.communicate()

    def disturb(self, number: signal.Signals, times: int) -> None:
        """As a terminal does it: the signal goes to the whole group, each time that a key is pressed."""
        for _ in range(times):
            os.killpg(self._process.pid, number)
            time.sleep(0.05)

    def end(self) -> int:
        """Its exit code, once it has ended by itself."""
        self.said += self._process.communicate(timeout=240)[0]
        return self._process.returncode

    def descendants(self, *words: str) -> list[int]:
        """Processes that it has started, itself or through others, whose command line has all the words."""
        return [pid for pid in _below(self._process.pid) if set(words) <= set(command_line(pid))]


def environment(folder: Path) -> dict[str, str]:
    """For commands whose temporary files lie in `folder`."""
    return {**os.environ, "TMPDIR": str(folder), "PYTHONPATH": str(ROOT)}


def command_line(pid: int) -> list[str]:
    return Path(f"/proc/{pid}/cmdline").read_text().split("\0")


def children(pid: int) -> list[int]:
    return [int(child) for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]


def _below(pid: int) -> Iterator[int]:
    for child in children(pid):
        yield child
        yield from _below(child)


def clean(folder: Path, *options: str) -> tuple[int, list[str]]:
    """`testbed clean` for commands with that TMPDIR: its exit code, and what it said of things that lie there."""
    done = subprocess.run(
        [sys.executable, "-m", "testbed", "clean", *options], env=environment(folder), capture_output=True, text=True,
        timeout=60, check=False,
    )  # fmt: skip
    return done.returncode, [line for line in done.stdout.splitlines() if str(folder) in line]


def kill(pid: int) -> None:
    os.kill(pid, signal.SIGKILL)
