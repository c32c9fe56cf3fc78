"""Progress display: a live table on a terminal, or plain lines otherwise.

This module is imported before runs start, so it must not import pandas or torch.
"""

import logging
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from threading import Lock

from rich.box import SIMPLE_HEAD
from rich.console import Console
from rich.live import Live
from rich.table import Table
from rich.text import Text

from testbed.analysis.measures.run_status import get_display_status
from testbed.analysis.quantities import format_duration
from testbed.record.progress import Progress
from testbed.spec.horizon import OPEN_TIME
from testbed.spec.metric import ACCURACY, STEP_TIME, Metric
from testbed.system.suspension import DISPLAYS

log = logging.getLogger(__name__)

FINAL_STATES = ("done", "failed")
COLOURS = {"done": "green", "failed": "bold red", "training": "cyan", "evaluating": "cyan"}
HIDE_PRIORITY = {"failed": 1, "done": 2}
"""Priority for hiding rows when the table does not fit. The highest value is hidden first."""
STATUS_INTERVAL = 30.0
"""Wall-clock seconds between periodic status lines when there is no terminal."""
MAX_FAILURES = 3
"""Number of recent failures explained below the table."""
RESERVED_LINES = 6 + MAX_FAILURES
"""Terminal lines reserved for the table's frame and caption, and for the prompt."""


def format_elapsed(progress: Progress, horizon: float) -> str:
    """Format the elapsed time of a run and its fraction of the horizon, such as "23.4 s (20%)"."""
    if progress.fraction is not None:
        return f"{progress.time:.1f} s ({progress.fraction:.0%})"
    return f"{progress.time:.1f} s ({100 * progress.time / horizon:.0f}%)" if horizon > 0 else "-"


def format_latest_score(progress: Progress, metric: Metric, target: float | None = None) -> str:
    """Format the most recent score."""
    return "-" if progress.score is None else metric.format_score(progress.score, target)


def format_speed(progress: Progress) -> str:
    """Format the ratio of virtual time to wall-clock time, or "-" before the run starts."""
    if progress.machine_seconds <= 0 or progress.time <= 0:
        return "-"
    return f"{progress.time / progress.machine_seconds:.1f}x"


def format_progress(
    progress: Progress, horizon: float, metric: Metric = ACCURACY, name: str = "", target: float | None = None
) -> str:
    """Format the progress of a run on one line, under its display `name`."""
    state, detail = _get_status(progress)
    limit = "" if progress.state in FINAL_STATES or metric == STEP_TIME else f" of {horizon:g} s"
    if limit and (progress.fraction is not None or horizon == OPEN_TIME):
        limit = f" ({progress.fraction or 0:.0%})"
    fields = [f"{name or progress.label} seed {progress.seed}: {state}", f"trained for {progress.time:.1f} s{limit}"]
    fields += [] if progress.score is None else [f"{metric.name} {format_latest_score(progress, metric, target)}"]
    fields.append(f"{progress.machine_seconds:.1f} s wall-clock")
    return ", ".join(fields) + (f"; {_join_lines(detail)}" if detail else "")


def _get_status(progress: Progress) -> tuple[str, str]:
    """Return the state and the detail to display for a run."""
    if progress.stall:
        return "stalled", "; ".join(filter(None, (progress.stall, progress.detail)))
    return get_display_status(progress.state, progress.detail)


def _join_lines(detail: str) -> str:
    return " ".join(detail.split())


class LiveView:
    """Thread-safe progress display for a batch of runs.

    On a terminal, a table is redrawn several times per second. Otherwise, one line is printed per finished run, plus a
    summary every `STATUS_INTERVAL` seconds. Other state changes are logged at debug level.

    Args:
        horizon: Duration of a run in seconds.
        total: Number of runs, if known.
        console: Output console.
        clock: Source of wall-clock time.
        metric: Metric of the displayed score.
        real_time: Whether runs execute in real time instead of virtual time.
        eta: Function that estimates the remaining wall-clock seconds.
        horizons: Durations by run label, if they differ from `horizon`.
        names: Display names by run label.
        targets: Target scores by run label.
    """

    def __init__(
        self,
        horizon: float,
        total: int | None = None,
        console: Console | None = None,
        clock: Callable[[], float] = time.monotonic,
        metric: Metric = ACCURACY,
        *,
        real_time: bool = False,
        eta: Callable[[], float | None] = lambda: None,
        horizons: Mapping[str, float] | None = None,
        names: Mapping[str, str] | None = None,
        targets: Mapping[str, float] | None = None,
    ) -> None:
        self._horizons, self._names = horizons or {}, names or {}
        self._targets = targets or {}
        self._horizon, self._metric, self._time_heading = horizon, metric, "time" if real_time else "virtual time"
        self._total, self._estimate_remaining = total, eta
        self._console = console or Console()
        self._clock = clock
        self._lock = Lock()
        self._latest: dict[tuple[str, int], Progress] = {}
        self._last_summary = clock()
        self._live: Live | None = None

    def __enter__(self) -> LiveView:
        if self._console.is_terminal:
            self._show()
            DISPLAYS.append(self._hide)
        return self

    def _show(self) -> None:
        self._live = Live(get_renderable=self.render, console=self._console, refresh_per_second=4)
        self._live.start()

    @contextmanager
    def _hide(self) -> Iterator[None]:
        """Erase the table for the duration of a debugger's prompt."""
        assert self._live is not None
        self._live.transient = True
        self._live.stop()
        try:
            yield
        finally:
            self._show()

    def __exit__(self, *_: object) -> None:
        if self._live is not None:
            DISPLAYS.remove(self._hide)
            self._live.stop()  # draws the final state
            self._live = None

    def update(self, progress: Progress) -> None:
        """Record the latest progress of a run."""
        with self._lock:
            run = (progress.label, progress.seed)
            previous = self._latest.get(run)
            self._latest[run] = progress
            if self._console.is_terminal:
                return  # redrawn by Rich's refresh thread
            if previous is None or previous.state != progress.state:
                name = self._get_name(progress)
                target = self._targets.get(progress.label)
                line = format_progress(progress, self._get_horizon(progress), self._metric, name, target)
                if progress.state in FINAL_STATES:
                    self._console.out(line, highlight=False)
                else:
                    log.debug("%s", line)
            if (now := self._clock()) - self._last_summary >= STATUS_INTERVAL:
                self._last_summary = now
                runs = list(self._latest.values())
                self._console.out(self._format_status(runs, len(runs))[0], highlight=False)

    def render(self) -> Table:
        """Render the table, hiding finished runs first if the terminal is too short."""
        with self._lock:
            runs = list(self._latest.values())
        visible = select_visible(runs, max(1, self._console.size.height - RESERVED_LINES))
        table = Table(box=SIMPLE_HEAD, padding=(0, 1, 0, 0), caption_justify="left")
        table.caption = Text("\n".join(self._format_status(runs, len(visible))), overflow="ellipsis", no_wrap=True)
        table.add_column("algorithm", style="bold")
        table.add_column("seed", justify="right")
        table.add_column("state", min_width=10)
        for heading in (self._time_heading, self._metric.name, "wall-clock", "speed"):
            table.add_column(heading, justify="right", no_wrap=True)
        for run in visible:
            status, detail = _get_status(run)
            state = Text(status, style=COLOURS.get(status, "yellow"), no_wrap=True, overflow="ellipsis")
            if detail and status not in ("failed", "stopped"):
                state.append(f" {_join_lines(detail)}", style="dim")
            elapsed = f"{run.time:.1f} s" if run.state in FINAL_STATES else format_elapsed(run, self._get_horizon(run))
            score = format_latest_score(run, self._metric, self._targets.get(run.label))
            values = elapsed, score, f"{run.machine_seconds:.1f} s", format_speed(run)
            table.add_row(Text(self._get_name(run)), str(run.seed), state, *values)
        return table

    def _get_name(self, progress: Progress) -> str:
        return self._names.get(progress.label, progress.label)

    def _get_horizon(self, progress: Progress) -> float:
        return self._horizons.get(progress.label, self._horizon)

    def _format_status(self, runs: list[Progress], num_shown: int) -> list[str]:
        """Return a summary such as "5 of 12 runs done, 1 failed, 3 not shown", followed by the latest failures."""
        states = [get_display_status(run.state, run.detail)[0] for run in runs]
        total = "" if self._total is None else f" of {self._total}"
        text = f"{states.count('done')}{total} runs done"
        text += f" ({stalled} stalled)" if (stalled := sum(bool(run.stall) for run in runs)) else ""
        text += "".join(f", {count} {state}" for state in ("failed", "stopped") if (count := states.count(state)))
        text += f", {len(runs) - num_shown} not shown" if num_shown < len(runs) else ""
        remaining = self._estimate_remaining()
        text += f", about {format_duration(remaining)} left" if remaining else ""
        failed = [run for run, state in zip(runs, states, strict=True) if state == "failed"][-MAX_FAILURES:]
        return [text, *(f"{self._get_name(run)} seed {run.seed}: {_join_lines(run.detail)}" for run in failed)]


def select_visible(runs: list[Progress], rows: int) -> list[Progress]:
    """Select at most `rows` runs, preserving their order. Prefer active runs, then failed runs."""
    order = sorted(range(len(runs)), key=lambda i: HIDE_PRIORITY.get(runs[i].state, 0))
    return [runs[i] for i in sorted(order[:rows])]
