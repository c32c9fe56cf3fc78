"""Recording of the files that processes open: starting a monitor, labelling its events and reading its log."""

import builtins
import io
import json
import os
import re
import socket
import subprocess
import sys
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import IO, NamedTuple

from testbed.usercode import open_monitor
from testbed.usercode.open_monitor import LINK, LIST, MISSED, PAUSED, READ, STARTED, UPDATE, WRITE, get_content_stamp

_COMMAND = (sys.executable, "-I", "-S", open_monitor.__file__)
_IGNORED = "ignored"
_GIT_INDEX = re.compile(r"/\.git/(.+/)?index$")
_OPEN = io.open
_labels = ["run"]
"""This process's label, followed by one entry for each active pause."""


class OpenEvent(NamedTuple):
    """A line of the log."""

    label: str
    kind: str
    path: str = ""
    stamp: str = ""
    """State of the file just before the access."""


class OpenRecorder:
    """A monitor that appends to `log`, and closes it. It must outlive the process that attaches to `socket`."""

    def __init__(self, log: IO[bytes]) -> None:
        self._log = log
        self.socket, theirs = socket.socketpair()
        with theirs:
            fd = theirs.fileno()
            self._monitor = subprocess.Popen(
                [*_COMMAND, str(fd)], pass_fds=[fd], stdin=subprocess.DEVNULL, stdout=log, process_group=0
            )

    def wrap(self, command: Iterable[str]) -> list[str]:
        """Return a command that attaches and then executes `command`. It must inherit `socket`."""
        return [*_COMMAND, str(self.socket.fileno()), *command]

    def read_events(self) -> list[OpenEvent]:
        """Return the events so far."""
        fd = self._log.fileno()
        return parse_events(os.pread(fd, os.fstat(fd).st_size, 0))

    def take_events(self) -> list[OpenEvent]:
        """Return the events so far, and empty the log."""
        events = self.read_events()
        os.ftruncate(self._log.fileno(), 0)
        os.lseek(self._log.fileno(), 0, os.SEEK_SET)  # the monitor shares the position
        return events

    def add_events(self, events: Iterable[OpenEvent]) -> None:
        """Append events from another source."""
        for event in events:
            os.write(self._log.fileno(), json.dumps(event).encode() + b"\n")

    def ignore(self, path: Path) -> None:
        """Mark a file that the process opens as no input."""
        self.add_events([OpenEvent("", _IGNORED, os.path.realpath(path))])

    def close(self) -> None:
        """Stop the monitor. This is idempotent."""
        self._monitor.kill()
        self._monitor.wait(10)
        self.socket.close()
        self._log.close()


def set_label(label: str) -> None:
    """Label what this process opens from now on."""
    if label != _labels[0]:
        _labels[0] = label
        _announce_label()


@contextmanager
def pause_recording() -> Iterator[None]:
    """Leave what this process opens in the block out of the log."""
    _labels.append(PAUSED)
    _announce_label()
    try:
        yield
    finally:
        _labels.pop()
        _announce_label()


@contextmanager
def bypass_monitor() -> Iterator[None]:
    """During a pause, let Python's `open` read files without waiting for the monitor. Native code still waits.

    A seccomp filter cannot be suspended, so `open` is replaced by one that marks its calls. On a busy machine, the
    waits otherwise take longer than decoding small images.
    """
    modules = []
    if open_monitor.ATTACHED_VARIABLE in os.environ:
        modules = [module for module in (builtins, io) if module.open is _OPEN]  # keep the user's replacement
    for module in modules:
        vars(module)["open"] = _OPEN_UNREPORTED
    try:
        yield
    finally:
        for module in modules:
            if module.open is _OPEN_UNREPORTED:
                vars(module)["open"] = _OPEN


def _open_unreported(path: str, flags: int) -> int:
    # A module that was imported during the pause may keep the replacement.
    if _labels[-1] == PAUSED and flags & os.O_ACCMODE == os.O_RDONLY:
        flags |= open_monitor.UNREPORTED_FLAGS
    return os.open(path, flags, 0o666)


_OPEN_UNREPORTED = partial(_OPEN, opener=_open_unreported)


def _announce_label() -> None:
    if open_monitor.ATTACHED_VARIABLE in os.environ:
        with suppress(OSError):  # the path never exists
            os.open(open_monitor.LABEL_PREFIX + _labels[-1], os.O_RDONLY)


os.register_at_fork(after_in_child=_announce_label)  # a forked process must not follow its parent's later pauses


def parse_events(log: bytes) -> list[OpenEvent]:
    """Parse a log. A line that a full disk has damaged counts as a missed event."""
    events = []
    for line in log.split(b"\n")[:-1]:
        try:
            events.append(OpenEvent(*json.loads(line)))
        except ValueError, TypeError:
            events.append(OpenEvent("", MISSED))
    return events


@dataclass
class OpenedFiles:
    """What a finished run did with the files that still exist."""

    is_complete: bool = False
    """Whether the kernel reported every open."""
    inputs: dict[str, str] = field(default_factory=dict)
    """The files that it read and did not change, each with the stamps that it had when it was opened."""
    outputs: set[str] = field(default_factory=set)
    """The files that it changed, and the directories and links that it put in place."""
    links: set[str] = field(default_factory=set)
    """The symbolic links that it resolved, other than its own."""
    listings: dict[str, list[str]] = field(default_factory=dict)
    """The names in each directory when it first listed them."""
    listed_after_git: set[str] = field(default_factory=set)
    """Those that Git may have listed. The monitor recognises Git's own opens, except in a guest."""

    @classmethod
    def from_events(cls, events: list[OpenEvent]) -> OpenedFiles:
        """Summarise a log."""
        kinds = {event.kind for event in events}
        opened = cls(is_complete=STARTED in kinds and MISSED not in kinds)
        for event in events:
            is_written = event.kind == WRITE or (event.kind == UPDATE and get_content_stamp(event.path) != event.stamp)
            if is_written and os.path.lexists(event.path):
                opened.outputs.add(_resolve_parent(event.path))
                if event.stamp and os.path.isfile(event.path):  # written through a link
                    opened.outputs.add(os.path.realpath(event.path))
        has_run_git = False
        for event in events:
            if event.kind == READ and _GIT_INDEX.search(event.path):
                has_run_git = True
            path = os.path.realpath(event.path) if "/../" in event.path else os.path.normpath(event.path)
            if event.kind in (READ, UPDATE) and os.path.isfile(path) and not opened.is_output(path):
                if opened.inputs.setdefault(path, event.stamp) != event.stamp:
                    opened.inputs[path] += f" {event.stamp}"
            elif event.kind == LINK and os.path.islink(path) and _resolve_parent(path) not in opened.outputs:
                opened.links.add(path)
            elif event.kind == LIST and path not in opened.listings and not os.path.isfile(path):
                opened.listings[path] = list(filter(None, event.stamp.split("/")))
                if has_run_git:
                    opened.listed_after_git.add(path)
        ignored = {event.path for event in events if event.kind == _IGNORED}
        opened.inputs = {path: stamp for path, stamp in opened.inputs.items() if os.path.realpath(path) not in ignored}
        return opened

    def is_output(self, path: str) -> bool:
        """Return whether the run wrote a file, or renamed a directory that contains it."""
        real_path = Path(os.path.realpath(path))
        return not self.outputs.isdisjoint(map(str, (real_path, *real_path.parents)))


def _resolve_parent(path: str) -> str:
    directory, name = os.path.split(path.rstrip("/"))
    return os.path.join(os.path.realpath(directory), name)
