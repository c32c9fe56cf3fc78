"""Command that builds the guest kernel if necessary: `python -m testbed.engines.virtual.kernel`.

`--ready` only reports through the exit code whether the kernel exists. `--lines` prints plain progress lines even on a
terminal. Both need only the standard library, because set-up runs them while packages are still being installed.
"""

from __future__ import annotations

import signal
import sys
import time
from pathlib import Path

from testbed.engines.virtual.kernel.build import EXPECTED_OBJECTS, ensure_kernel, find_kernel
from testbed.engines.virtual.kernel.recipe import KernelError

STEP = "kernel"


class LineProgress:
    """Progress callback that prints one line per stage and per 10% of compiled objects."""

    def __init__(self) -> None:
        self._last_state: tuple[str, int] | None = None

    def __call__(self, stage: str, done: int, total: int) -> None:
        state = (stage, done * 10 // total)
        if state != self._last_state:
            self._last_state = state
            percent = f" {state[1] * 10}%" if stage == "compiling" else ""
            print(f"{STEP:<12} {stage}{percent}", flush=True)


def build_with_progress(lines: bool = False) -> Path:
    """Build the kernel, showing a progress bar on a terminal unless `lines` is set."""
    if lines or not sys.stdout.isatty():
        return ensure_kernel(LineProgress())
    from rich.progress import BarColumn, Progress, TextColumn, TimeElapsedColumn

    label, count = TextColumn(f"{STEP:<12} {{task.fields[stage]}}"), TextColumn("{task.completed}/{task.total} objects")
    with Progress(label, BarColumn(), count, TimeElapsedColumn(), transient=True) as bar:
        task = bar.add_task(STEP, total=EXPECTED_OBJECTS, stage="")
        return ensure_kernel(lambda stage, done, total: bar.update(task, completed=done, total=total, stage=stage))


def main(*options: str) -> int:
    """Return 0 if the kernel is ready, 1 if it is not, and 130 if interrupted. Errors go to standard error."""
    start = time.monotonic()
    try:
        existing = find_kernel()
        if "--ready" in options:
            return int(existing is None)
        path = existing or build_with_progress("--lines" in options)
    except KernelError as error:
        print(f"{STEP:<12} failed: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        print(f"{STEP:<12} interrupted; run again to resume the build", file=sys.stderr)
        return 130
    state = "up to date" if existing else "built"
    print(f"{STEP:<12} {state:<12} {time.monotonic() - start:8.1f} s  {path}")
    return 0


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    signal.signal(signal.SIGINT, signal.default_int_handler)  # background jobs inherit SIG_IGN
    sys.exit(main(*sys.argv[1:]))
