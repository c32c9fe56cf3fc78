"""What user code prints during a run, with its node and virtual time.

Each process appends to a part in the run's `records` directory at once, so a killed process loses no complete line.
The parts are merged into `output.log` when the run ends. Guests import this module.

A line that a model or loss prints during a training step is labelled with that worker. The label is `setup` while the
model is built. During evaluation, it is `evaluation` or the node that called `snapshot`.
"""

import io
import logging
import re
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from itertools import accumulate
from pathlib import Path
from typing import Any, NamedTuple

from testbed.usercode.credentials import mask_text
from testbed.usercode.hidden_globals import list_private_values
from testbed.usercode.tracebacks import format_user_traceback
lazy from testbed.record.provenance.masked_source import mask_literals

FILES_DIR = "files"
"""Directory of a run with what its programs wrote."""
FILE = "output.log"
MAX_BYTES = 1_000_000
"""Size of a run's output that is kept: half from the start, and half from the end."""
MAX_LINE_BYTES = 10_000
"""Length at which a line is split."""
PRINTED, RAISED, OMITTED = "|", "!", "~"
"""Separators between a line's origin and its text: printed output, a traceback, or the mark of a gap."""
_LINE = re.compile(r" *(-?\d+\.\d+) s (.*?) +([|!~]) (.*)")


class Origin(NamedTuple):
    """The node that runs some code, and the virtual time in seconds."""

    node: str
    time: float


SETUP = Origin("setup", 0.0)
EVALUATION = "evaluation"
"""Name under which the output of an evaluation is kept."""


class Line(NamedTuple):
    """A line of `output.log`."""

    time: float
    node: str
    kind: str
    text: str

    def __str__(self) -> str:
        return f"{self.time:10.4f} s {self.node:<6} {self.kind} {self.text}"


class OutputLog:
    """Writer of one part. `locate` returns the origin of the code that is running."""

    def __init__(self, records_dir: Path, name: str, locate: Callable[[], Origin] = lambda: SETUP) -> None:
        self.path = get_part_path(records_dir, name)
        self.locate = locate
        self.echo: Callable[[str], object] | None = None
        """Function that also receives each printed line."""
        self._unfinished: dict[str, tuple[Origin, bytes]] = {}
        """Text without a final newline, by node."""
        self._file: io.FileIO | None = None
        self._hidden_values = list_private_values()

    def open(self) -> io.FileIO:
        """Return the file, which stays open."""
        if self._file is None:
            self._file = io.FileIO(self.path, "a+")
        return self._file

    def close(self) -> None:
        """Write the unfinished lines and close the file."""
        self.flush()
        if self._file is not None:
            self._file.close()
            self._file = None

    def write(self, data: bytes) -> None:
        """Add printed text."""
        origin = self.locate()
        _, start = self._unfinished.pop(origin.node, (origin, b""))
        *lines, rest = (start + data).split(b"\n")
        if len(rest) > MAX_LINE_BYTES:
            lines.append(rest)
        elif rest:
            self._unfinished[origin.node] = origin, rest
        self._append(origin, PRINTED, lines)

    def flush(self) -> None:
        """Write the unfinished lines."""
        while self._unfinished:
            origin, text = self._unfinished.pop(next(iter(self._unfinished)))
            self._append(origin, PRINTED, [text])

    def write_error(self, error: BaseException, origin: Origin | None = None) -> None:
        """Add the user's part of a traceback, if it has one."""
        self.flush()
        lines = mask_literals(format_user_traceback(error)).encode(errors="backslashreplace").splitlines()
        self._append(origin or self.locate(), RAISED, lines)

    def _append(self, origin: Origin, kind: str, texts: Sequence[bytes]) -> None:
        lines = []
        for raw in texts:
            text = mask_text(raw.decode(errors="replace"), self._hidden_values).encode()
            for start in range(0, len(text) or 1, MAX_LINE_BYTES):
                piece = text[start : start + MAX_LINE_BYTES].decode(errors="replace")
                lines.append(Line(origin.time, origin.node, kind, piece))
        if not lines:
            return
        data = _encode(lines)
        if self.echo is not None and kind == PRINTED:
            self.echo(data.decode())
        with suppress(OSError):  # a full disk, or the run has ended
            file = self.open()
            file.write(data)
            if file.tell() > 2 * MAX_BYTES:
                file.seek(0)
                kept = _shorten(_decode(file.readall()))
                file.truncate(0)
                file.write(_encode(kept))


_active: OutputLog | None = None
"""The log that receives this process's output."""


class _Stream(io.RawIOBase):
    """Replacement for a standard stream."""

    def __init__(self, fd: int) -> None:
        self._fd = fd

    def writable(self) -> bool:
        return True

    def fileno(self) -> int:
        return self._fd

    def write(self, data: Any) -> int:
        if _active is not None:
            _active.write(bytes(data))
        return len(data)


def capture_output(log: OutputLog | None) -> None:
    """Send this process's `sys.stdout` and `sys.stderr`, and the log handlers that use them, to `log` from now on."""
    global _active  # noqa: PLW0603
    _active = log
    if isinstance(getattr(sys.stdout, "buffer", None), _Stream):
        return
    for fd, name in enumerate(("stdout", "stderr"), start=1):
        stream = io.TextIOWrapper(_Stream(fd), "utf-8", "backslashreplace", write_through=True)  # type: ignore[type-var]
        for logger in (logging.root, *logging.root.manager.loggerDict.values()):
            for handler in getattr(logger, "handlers", ()):
                if vars(handler).get("stream") is getattr(sys, name):
                    handler.stream = stream
        setattr(sys, name, stream)


def get_origin() -> Origin:
    """Return the origin of the code that is running."""
    return SETUP if _active is None else _active.locate()


@contextmanager
def attribute_output(origin: Origin) -> Iterator[None]:
    """Attribute the output of a block to `origin`."""
    if (log := _active) is None:
        yield
        return
    locate = log.locate
    log.locate = lambda: origin
    try:
        yield
    finally:
        log.locate = locate


def record_error(error: BaseException) -> None:
    """Add the user's part of a traceback to this process's output, if that is captured."""
    if _active is not None:
        _active.write_error(error)


def get_part_path(records_dir: Path, name: str) -> Path:
    """Return the file to which a process writes its output."""
    return records_dir / f"{name}-{FILE}"


def merge_parts(records_dir: Path) -> None:
    """Merge the parts in time order into `output.log`, next to their directory. Write nothing if they are empty."""
    lines = [line for part in sorted(records_dir.glob(f"*-{FILE}")) for line in read_output(part)]
    lines.sort(key=lambda line: (line.time, line.kind == RAISED))
    if lines:
        records_dir.with_name(FILE).write_bytes(_encode(_shorten(lines)))


def read_output(path: Path) -> list[Line]:
    """Return the lines of `output.log` or of a part, which need not exist."""
    try:
        return _decode(path.read_bytes())
    except OSError:
        return []


def format_last_output(lines: Sequence[Line], count: int = 10) -> str:
    """Format the last `count` printed lines. If there is a traceback, format those before it and the traceback."""
    end = next((index for index, line in enumerate(lines) if line.kind == RAISED), len(lines))
    texts = [str(line) for line in lines[max(0, end - count) : end]]
    if end < len(lines):
        first = lines[end]
        texts.append(f"{first.node} failed at {first.time:.4f} s:")
        for line in lines[end:]:
            if line[:3] != first[:3]:
                break
            texts.append(line.text)
    return "\n".join(texts)


def _encode(lines: Sequence[Line]) -> bytes:
    return "".join(f"{line}\n" for line in lines).encode()


def _decode(data: bytes) -> list[Line]:
    matches = map(_LINE.fullmatch, data.decode(errors="replace").split("\n"))
    return [Line(float(match[1]), match[2], match[3], match[4]) for match in matches if match]


def _shorten(lines: list[Line]) -> list[Line]:
    """Omit the middle of output that exceeds `MAX_BYTES`, except for tracebacks."""
    ends = list(accumulate(len(str(line).encode()) + 1 for line in lines))
    if not ends or ends[-1] <= MAX_BYTES:
        return lines
    half = MAX_BYTES // 2 - 100  # leaves room for the mark
    head_end = sum(end <= half for end in ends)
    tail_start = sum(end < ends[-1] - half for end in ends) + 1
    mark = Line(lines[head_end].time, "-", OMITTED, f"lines omitted: the limit is {MAX_BYTES / 1e6:g} MB per run")
    errors = [line for line in lines[head_end:tail_start] if line.kind == RAISED]
    head = [line for line in lines[:head_end] if line.kind != OMITTED]
    tail = [line for line in lines[tail_start:] if line.kind != OMITTED]
    return [*head, mark, *errors, *tail]
