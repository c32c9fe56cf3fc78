"""`testbed watch`: the progress of runs that another command carries out."""

from __future__ import annotations

import math
import os
import time
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer
from rich.console import Group
from rich.live import Live

from testbed.errors import UserError
from testbed.terminal.console import out, say, say_whole

if TYPE_CHECKING:
    from testbed.record.progress import Progress
    from testbed.record.progress_file import Command, Report
    from testbed.terminal.watch import Watched

EVERY = 1.0
"""seconds between updates."""
PATIENCE = 60.0
"""seconds to wait for the first run without a terminal, where nobody could press ^C."""
BETWEEN = 30.0
"""seconds to wait for further runs of a command whose runs so far are done, such as those after trials."""
USUAL = Path("results")
"""The default folder of results, which may not exist before the first run."""


def watch(
    folder: Annotated[Path, typer.Argument(help="The folder of results, or of one experiment.")] = USUAL,
) -> None:
    """Follow the runs of another command until all have ended.

    If none is under way, wait for the first one. ^C ends only the watching.
    """
    from testbed.analysis.measures.run_status import outcome

    if folder != USUAL and not os.path.isdir(folder):  # unlike that of Path, it accepts any name
        raise UserError(f"{folder} is not a folder of results; name the one that the runs are written to")
    shown: list[Watched] = []
    try:
        _wait_for_a_run(folder)
        with _Screen() as screen:
            for shown in _observe(folder):
                screen.show(shown)
    except KeyboardInterrupt:
        raise typer.Exit(130) from None
    if not shown:
        say(f"no run is under way below {folder}")
    if any(outcome(one.state, one.detail)[0] == "failed" for watched in shown for one in watched.progress):
        raise typer.Exit(1)


def _wait_for_a_run(folder: Path) -> None:
    """Return once a run is under way, or was killed; without a terminal after PATIENCE at the latest."""
    from testbed.terminal.watch import look

    until = math.inf if out.is_terminal else time.monotonic() + PATIENCE
    announced = False
    while time.monotonic() < until and not any(one.going or one.killed for one in look(folder)):
        if not announced:
            say_whole(f"waiting for a run to begin below {folder}")
            announced = True
        time.sleep(EVERY)


def _observe(folder: Path) -> Iterator[list[Watched]]:
    """Yield the commands under way about once a second, until all have ended.

    If none is under way at first, yield those that were killed and never continued.
    """
    from testbed.terminal.watch import look

    followed: set[Command] = set()
    busy = time.monotonic()
    while True:
        found = look(folder)
        followed |= {one.command for one in found if one.going}
        followed = followed or {one.command for one in found if one.killed}
        shown = [one for one in found if one.command in followed]
        yield shown
        if any(one.going for one in shown):
            busy = time.monotonic()
        elif time.monotonic() > busy + BETWEEN or not any(_may_go_on(one) for one in shown):
            return
        time.sleep(EVERY)


def _may_go_on(watched: Watched) -> bool:
    return watched.lives and all(one.state == "done" for one in watched.progress)


class _Screen:
    """A live display, or plain lines without a terminal."""

    def __init__(self) -> None:
        self._live = Live(console=out, auto_refresh=False) if out.is_terminal else None
        self._printed: dict[tuple[str, str, int], Progress] = {}

    def __enter__(self) -> _Screen:
        if self._live:
            self._live.start()
        return self

    def __exit__(self, *_: object) -> None:
        if self._live:
            self._live.stop()

    def show(self, watched: list[Watched]) -> None:
        if self._live:
            height = out.height // max(1, len(watched))
            self._live.update(Group(*(one.shown(out, height) for one in watched)), refresh=True)
            return
        for one in watched:
            for report in one.reports:
                self._print(one.experiment, report)

    def _print(self, experiment: str, report: Report) -> None:
        """Print a line for every change of state, and one every few seconds in between."""
        from testbed.spec.metric import METRICS
        from testbed.terminal.progress import PLAIN_EVERY, plain_line

        now = report.progress
        before = self._printed.get((experiment, now.label, now.seed))
        if before and before.state == now.state and now.machine_seconds - before.machine_seconds < PLAIN_EVERY:
            return
        self._printed[experiment, now.label, now.seed] = now
        line = f"{experiment}: {plain_line(now, report.horizon, METRICS[report.metric])}"
        say_whole(line)
