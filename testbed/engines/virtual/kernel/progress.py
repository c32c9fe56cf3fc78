"""Progress display of the kernel build."""

import sys
from contextlib import suppress
from pathlib import Path
from typing import TextIO

lazy from rich.console import Console
lazy from rich.progress import BarColumn, Progress, TextColumn, TimeElapsedColumn

from testbed.engines.virtual.kernel.build import EXPECTED_OBJECTS, SKIPPED, ensure_kernel

STEP = "kernel"


class LineProgress:
    """Progress callback that prints one line per stage and per 10% of compiled objects."""

    def __init__(self, file: TextIO | None = None) -> None:
        self._file = file
        self._last_state: tuple[str, int] | None = None

    def __call__(self, stage: str, done: int, total: int) -> None:
        state = (stage, done * 10 // total)
        if state != self._last_state:
            self._last_state = state
            percent = f" {state[1] * 10}%" if stage == "compiling" else ""
            print(f"{STEP:<12} {stage}{percent}", file=self._file, flush=True)


class StateProgress:
    """Progress callback that writes the state of the build to a file, for the display of `make setup`."""

    def __init__(self, path: Path) -> None:
        self._path = path

    def __call__(self, stage: str, done: int, total: int) -> None:
        if stage.startswith(SKIPPED):  # must remain visible
            print(f"{STEP:<12} {stage}", flush=True)
        else:
            self.write(f"running {done} {total} {stage}")

    def write(self, state: str) -> None:
        """Replace the state. The build continues if the display has gone."""
        with suppress(OSError):
            self._path.write_text(f"{state}\n")


def build_with_progress(lines: bool = False, source: Path | None = None, file: TextIO | None = None) -> Path:
    """Build the kernel, showing a progress bar on a terminal unless `lines` is set.

    Args:
        lines: Whether to print plain lines even on a terminal.
        source: Source archive to try first.
        file: Output stream. Defaults to standard output.
    """
    file = file or sys.stdout
    if lines or not file.isatty():
        return ensure_kernel(LineProgress(file), source)
    label = TextColumn(f"{STEP:<12} {{task.fields[stage]}}", markup=False)
    columns = label, BarColumn(), TextColumn("{task.completed}/{task.total} objects"), TimeElapsedColumn()
    with Progress(*columns, console=Console(file=file), transient=True) as bar:
        task = bar.add_task(STEP, total=EXPECTED_OBJECTS, stage="")

        def update(stage: str, done: int, total: int) -> None:
            if stage.startswith(SKIPPED):  # must remain visible
                bar.console.print(f"{STEP:<12} {stage}", markup=False, highlight=False, soft_wrap=True)
            else:
                bar.update(task, completed=done, total=total, stage=stage)

        return ensure_kernel(update, source)
