"""The progress display of set-up in a terminal: `python display.py COMMAND...`.

It runs the command, and keeps one line with the time left below the command's output. It needs only the standard
library, because it starts before the environment exists.

Each step writes its state to a file of its name in the directory `TESTBED_PROGRESS`: `planned`, `waiting` (for a lock),
`running`, `running DONE TOTAL STAGE` or `finished`. A step that prompts on the terminal creates `pause.ID`, waits for
`paused.ID`, and removes both afterwards.
"""

import math
import os
import select
import signal
import subprocess
import sys
import tempfile
import termios
import time
from collections import deque
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

EXPECTED_SECONDS = {"packages": 20.0, "environment": 90.0, "data": 5.0, "preview": 45.0}
"""Typical duration of the steps that run one after another. The kernel is built in parallel with all but the first."""
KERNEL_PREPARATION_SECONDS = 30.0
"""Typical time to download, unpack and configure the kernel's source."""
KERNEL_CPU_SECONDS = 400.0
"""Typical CPU time to compile the kernel."""
KERNEL_TAIL = 0.12
"""Work after the last counted object, mostly linking, as a fraction of the compilation."""
PRIOR_FRACTION = 0.02
"""Weight of the typical compilation speed against the measured one, as a fraction of the objects."""
WINDOW = 60.0
"""Seconds over which the compilation speed is measured. It changes as other steps start and finish."""
OVERRUN_FRACTION = 0.15
"""Fraction of its elapsed time that an overdue step is expected to need in addition."""
INTERVAL = 0.1
"""Seconds between updates."""
MAX_BAR_WIDTH, MIN_BAR_WIDTH = 20, 8
"""Width of the bar in characters. It is omitted if there is less room."""
MARGIN = 3
"""Columns that stay empty, so that the echo of Ctrl-C does not wrap the line."""
ERASE_LINE = b"\r\x1b[K"


@dataclass
class Step:
    """The last reported state of a step."""

    state: str = "planned"
    start_time: float = 0.0
    """Time at which the step entered its state."""
    done: int = 0
    total: int = 0
    stage: str = ""
    samples: deque[tuple[float, float]] = field(default_factory=deque)
    """Recent times at which the completed fraction grew, each with that fraction."""

    def update(self, report: str, now: float) -> None:
        """Apply the content of the step's file. It is ignored if it is still being written."""
        if not report.endswith("\n"):
            return
        state, *details = report.strip().split(" ", 3)
        if state != self.state:
            self.state = state
            self.start_time = now
        if len(details) != 3:
            return
        self.done = int(details[0])
        self.total = int(details[1])
        self.stage = details[2]
        fraction = self.done / self.total
        if not self.done:  # a build starts again if its source turns out to be unusable
            self.samples.clear()
        elif not self.samples or fraction > self.samples[-1][1]:
            self.samples.append((now, fraction))
            while len(self.samples) > 2 and self.samples[1][0] < now - WINDOW:
                self.samples.popleft()

    def get_elapsed(self, now: float) -> float:
        """Return the seconds for which the step has been running."""
        return now - self.start_time if self.state == "running" else 0.0


def _estimate_remainder(expected: float, elapsed: float) -> float:
    return max(expected - elapsed, OVERRUN_FRACTION * elapsed)


def _estimate_kernel(step: Step, now: float, num_cpus: int) -> float:
    """Return the seconds that the kernel build still needs, from its recent speed if it has started to compile."""
    typical = KERNEL_CPU_SECONDS / num_cpus
    if not step.samples:
        return _estimate_remainder(KERNEL_PREPARATION_SECONDS, step.get_elapsed(now)) + typical * (1 + KERNEL_TAIL)
    first_time, first_fraction = step.samples[0]
    last_time, last_fraction = step.samples[-1]
    seconds = last_time - first_time + PRIOR_FRACTION * typical
    speed = (last_fraction - first_fraction + PRIOR_FRACTION) / seconds
    return _estimate_remainder((1 + KERNEL_TAIL - last_fraction) / speed, now - last_time)


def estimate_seconds_left(steps: dict[str, Step], now: float, num_cpus: int) -> float:
    """Return the time until all steps have finished."""
    pending = {name: step for name, step in steps.items() if step.state != "finished"}
    seconds = {
        name: _estimate_remainder(expected, pending[name].get_elapsed(now))
        for name, expected in EXPECTED_SECONDS.items()
        if name in pending
    }
    sequential = sum(seconds.values())
    if "kernel" not in pending:
        return sequential
    kernel = _estimate_kernel(pending["kernel"], now, num_cpus)
    if pending["kernel"].state == "planned":
        kernel += seconds.get("packages", 0.0)
    return max(sequential, kernel)


def _describe_step(name: str, step: Step, now: float) -> str:
    if step.state == "waiting":
        return f"{name} waiting"
    if 0 < step.done < step.total:
        return f"{name} {step.done}/{step.total}"
    if step.stage:
        return f"{name} {step.stage}"
    return f"{name} {step.get_elapsed(now):.0f} s"


def format_line(fraction: float, seconds_left: float, activities: list[str], width: int) -> str:
    """Return the progress line in at most `width` characters. The bar is dropped first and the time left last."""
    if seconds_left > 90:
        time_left = f"about {round(seconds_left / 60)} min left"
    else:
        time_left = f"about {5 * max(1, math.ceil(seconds_left / 5))} s left"
    text = f"{time_left}: {', '.join(activities)}"
    label = f"{'set-up':12} "
    bar_width = min(MAX_BAR_WIDTH, width - 68)  # independent of the text, so that the bar keeps its size
    if bar_width >= MIN_BAR_WIDTH:
        bar = "#" * int(fraction * bar_width)
        return f"{label}[{bar:-<{bar_width}}] {text}"[:width]
    if width < len(time_left):
        text = time_left.removeprefix("about ")
    return text[:width]


class Display:
    """A progress line on standard output, below the output of the steps."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._steps: dict[str, Step] = {}
        self._start_time = time.monotonic()
        self._num_cpus = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1
        self._fraction = 0.0
        self._output = b""
        self._line = b""

    def add_output(self, data: bytes) -> None:
        """Queue output of the steps for the next update."""
        self._output += data

    def update(self, pauses: list[Path]) -> None:
        """Print the complete lines of output and redraw the progress line, or erase it for the requests in `pauses`."""
        if any(request.with_stem("paused").exists() for request in pauses) or _is_reading_password():
            return
        line = b"" if pauses else self._render().encode("ascii", "replace")
        lines, newline, self._output = self._output.rpartition(b"\n")
        self._draw(lines + newline, line)
        for request in pauses:
            request.with_stem("paused").touch()

    def close(self) -> None:
        """Erase the progress line and print the remaining output."""
        self._draw(self._output, b"")

    def _render(self) -> str:
        now = time.monotonic()
        for name in (*EXPECTED_SECONDS, "kernel"):
            with suppress(FileNotFoundError):
                report = (self._directory / name).read_text(errors="replace")
                self._steps.setdefault(name, Step()).update(report, now)
        active = {name: step for name, step in self._steps.items() if step.state in ("running", "waiting")}
        if not active or not _is_foreground():
            return ""
        seconds_left = estimate_seconds_left(self._steps, now, self._num_cpus)
        elapsed = now - self._start_time
        self._fraction = max(self._fraction, elapsed / (elapsed + seconds_left))
        activities = [_describe_step(name, step, now) for name, step in active.items()]
        return format_line(self._fraction, seconds_left, activities, _get_width() - MARGIN)

    def _draw(self, output: bytes, line: bytes) -> None:
        if not output and line == self._line:
            return
        # sudo may switch the terminal to raw mode, in which a line feed does not return the cursor.
        data = (ERASE_LINE if self._line else b"") + output.replace(b"\n", b"\r\n") + line
        self._line = line
        with suppress(OSError):  # the terminal was closed
            while data:
                data = data[os.write(1, data) :]


def _get_width() -> int:
    with suppress(OSError):
        return os.get_terminal_size(1).columns or 80
    return 80


def _is_foreground() -> bool:
    """Return False in a background job, which must not draw over the shell's prompt."""
    with suppress(OSError):
        return os.tcgetpgrp(1) == os.getpgrp()
    return True


def _is_reading_password() -> bool:
    """Return whether a program prompts without having asked for a pause, as sudo does if it caches no credentials."""
    with suppress(termios.error):
        flags: int = termios.tcgetattr(1)[3]
        return flags & (termios.ICANON | termios.ECHO) == termios.ICANON
    return False


def _read_available(pipe: int) -> bytes:
    data = b""
    with suppress(BlockingIOError):
        while chunk := os.read(pipe, 65536):
            data += chunk
    return data


def main(*command: str) -> int:
    """Run a command under the display and return its exit status."""
    reader, writer = os.pipe()
    os.set_blocking(reader, False)
    with tempfile.TemporaryDirectory(prefix="wan-testbed-progress-", ignore_cleanup_errors=True) as name:
        directory = Path(name)
        display = Display(directory)
        # The command stays in this process group, so it receives Ctrl-C itself and sudo can use the terminal.
        if signal.getsignal(signal.SIGINT) is not signal.SIG_IGN:
            signal.signal(signal.SIGINT, lambda signum, frame: None)
        stderr = writer if os.isatty(2) else None
        process = subprocess.Popen(command, stdout=writer, stderr=stderr, env=os.environ | {"TESTBED_PROGRESS": name})
        for signum in (signal.SIGTERM, signal.SIGHUP):
            signal.signal(signum, lambda signum, frame: process.terminate())
        try:
            while process.poll() is None:
                select.select([reader], [], [], INTERVAL)
                pauses = list(directory.glob("pause.*"))  # before reading, so that the output precedes the prompt
                display.add_output(_read_available(reader))
                display.update(pauses)
        finally:
            display.add_output(_read_available(reader))
            display.close()
    return process.returncode if process.returncode >= 0 else 128 - process.returncode


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
