"""`testbed watch`: follow the progress of runs started by another process."""

import math
import os
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Annotated

import typer
from rich.console import Group
from rich.live import Live

from testbed.errors import UserError
from testbed.terminal.console import CONSOLE, LiveDisplay, echo, echo_unwrapped
lazy from testbed.analysis.measures.run_status import get_display_status
lazy from testbed.record.progress import Progress
lazy from testbed.record.progress_file import BatchProcess, Report
lazy from testbed.spec.metric import METRICS
lazy from testbed.terminal.progress import STATUS_INTERVAL, format_progress
lazy from testbed.terminal.watch import CommandStatus, scan_commands

POLL_INTERVAL = 1.0
"""Seconds between updates."""
START_TIMEOUT = 60.0
"""Seconds to wait for the first run when stdout is not a terminal."""
BATCH_TIMEOUT = 30.0
"""Seconds to wait for a command's next batch of runs, for example after its tuning trials."""
DEFAULT_RESULTS = Path("results")
"""Default results directory. It may not exist before the first run."""


def watch(folder: Annotated[Path, typer.Argument(help="Results or experiment directory.")] = DEFAULT_RESULTS) -> None:
    """Follow the progress of active runs until they finish.

    Waits for a run to start if none is active. Ctrl-C stops watching without affecting the runs.
    """
    if folder != DEFAULT_RESULTS and not os.path.isdir(folder):  # Path.is_dir raises on overlong names
        raise UserError(f"{folder} is not a directory; pass the directory that the runs are written to")
    statuses: list[CommandStatus] = []
    try:
        _wait_for_run(folder)
        with _Screen() as screen:
            for statuses in _poll(folder):
                screen.show(statuses)
    except KeyboardInterrupt:
        raise typer.Exit(130) from None
    if not statuses:
        echo(f"no active runs in {folder}")
    if any(get_display_status(run.state, run.detail)[0] == "failed" for status in statuses for run in status.progress):
        raise typer.Exit(1)


def _wait_for_run(root: Path) -> None:
    """Block until there is an active or killed run. Without a terminal, give up after `START_TIMEOUT`."""
    deadline = math.inf if CONSOLE.is_terminal else time.monotonic() + START_TIMEOUT
    announced = False
    while time.monotonic() < deadline and not any(status.active or status.killed for status in scan_commands(root)):
        if not announced:
            echo_unwrapped(f"waiting for a run to start in {root}")
            announced = True
        time.sleep(POLL_INTERVAL)


def _poll(root: Path) -> Iterator[list[CommandStatus]]:
    """Yield the status of the active commands at every poll, until all have finished.

    If none is active initially, yield the commands that were killed and not resumed.
    """
    followed: set[BatchProcess] = set()
    last_active = time.monotonic()
    while True:
        scanned = scan_commands(root)
        followed |= {status.command for status in scanned if status.active}
        followed = followed or {status.command for status in scanned if status.killed}
        statuses = [status for status in scanned if status.command in followed]
        yield statuses
        if any(status.active for status in statuses):
            last_active = time.monotonic()
        elif time.monotonic() > last_active + BATCH_TIMEOUT or not any(_may_continue(status) for status in statuses):
            return
        time.sleep(POLL_INTERVAL)


def _may_continue(status: CommandStatus) -> bool:
    return status.alive and all(run.state == "done" for run in status.progress)


class _Screen(LiveDisplay):
    """Live status display that falls back to plain lines if stdout is not a terminal."""

    def __init__(self) -> None:
        self._live = Live(console=CONSOLE, auto_refresh=False) if CONSOLE.is_terminal else None
        self._printed: dict[tuple[str, str, int], Progress] = {}

    def show(self, statuses: list[CommandStatus]) -> None:
        if self._live:
            height = CONSOLE.height // max(1, len(statuses))
            self._live.update(Group(*(status.render(CONSOLE, height) for status in statuses)), refresh=True)
            return
        for status in statuses:
            for report in status.reports:
                self._print(status.experiment, report)

    def _print(self, experiment: str, report: Report) -> None:
        """Print a run when it is first seen, when its state changes, and periodically in between."""
        current = report.progress
        previous = self._printed.get((experiment, current.label, current.seed))
        elapsed = current.machine_seconds - previous.machine_seconds if previous else 0.0
        if previous and previous.state == current.state and elapsed < STATUS_INTERVAL:
            return
        self._printed[experiment, current.label, current.seed] = current
        echo_unwrapped(f"{experiment}: {format_progress(current, report.horizon, METRICS[report.metric])}")
