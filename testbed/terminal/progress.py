"""The progress of runs: a live table, or plain lines without a terminal.

It is imported before runs start, so it must not import pandas or torch.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from threading import Lock
from types import TracebackType

from rich.box import SIMPLE_HEAD
from rich.console import Console
from rich.live import Live
from rich.table import Table
from rich.text import Text

from testbed.analysis.durations import in_words
from testbed.analysis.measures.run_status import outcome
from testbed.record.progress import Progress
from testbed.spec.metric import ACCURACY, Metric

COLOURS = {"done": "green", "failed": "bold red", "training": "cyan", "evaluating": "cyan"}
DROPPED_FIRST = {"failed": 1, "done": 2}
"""Which states lose their row first if there are too many runs: those with the highest number."""
PLAIN_EVERY = 5.0
"""seconds of this machine between two plain lines of a run whose state does not change."""
REASONS = 3
"""newest failures whose reason is shown below the table."""
FRAME = 6 + REASONS
"""lines of the terminal that are not rows: the table's frame and caption, and the prompt."""


def time_passed(progress: Progress, horizon: float) -> str:
    """Return the time of a run and its share of the horizon, like "23.4 s (20 %)"."""
    return f"{progress.time:.1f} s ({100 * progress.time / horizon:.0f} %)" if horizon > 0 else "-"


def score(progress: Progress, metric: Metric) -> str:
    """Return the score of the latest model."""
    return "-" if progress.score is None else metric.shown(progress.score, 1)


def speed(progress: Progress) -> str:
    """Return emulated seconds per second of this machine; "-" at the start."""
    if progress.machine_seconds <= 0 or progress.time <= 0:
        return "-"
    return f"{progress.time / progress.machine_seconds:.1f}x"


def plain_line(progress: Progress, horizon: float, metric: Metric = ACCURACY) -> str:
    """Return the progress of a run on one line."""
    state, detail = outcome(progress.state, progress.detail)
    facts = [
        f"{progress.label} seed {progress.seed}: {state}",
        time_passed(progress, horizon),
        f"{metric.name} {score(progress, metric)}",
        f"{progress.sent_bytes / 1e6:.1f} MB on links",
        f"{progress.machine_seconds:.1f} s of machine",
        speed(progress),
    ]
    return ", ".join(facts) + (f" - {_on_one_line(detail)}" if detail else "")


def _on_one_line(detail: str) -> str:
    """Join the lines of a reason."""
    return " ".join(detail.split())


class LiveView:
    """Shows runs from the `Progress` that `update` is given, from any thread.

    `horizon` is in seconds of the run, virtual ones unless `real`; `total` is how many runs there will be, if known.
    On a terminal there is one table, redrawn a few times a second; elsewhere one line per change of state, and one
    every five machine seconds per run in between.
    """

    def __init__(
        self,
        horizon: float,
        total: int | None = None,
        console: Console | None = None,
        clock: Callable[[], float] = time.monotonic,
        metric: Metric = ACCURACY,
        *,
        real: bool = False,
        left: Callable[[], float | None] = lambda: None,
    ) -> None:
        """`left` returns how many seconds it may still take."""
        self._horizon, self._metric, self._time = horizon, metric, "time" if real else "virtual time"
        self._total, self._left = total, left
        self._console = console or Console()
        self._clock = clock
        self._lock = Lock()
        self._newest: dict[tuple[str, int], Progress] = {}
        self._printed: dict[tuple[str, int], float] = {}
        self._live: Live | None = None

    def __enter__(self) -> LiveView:
        if self._console.is_terminal:
            self._live = Live(get_renderable=self.render, console=self._console, refresh_per_second=4)
            self._live.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if self._live is not None:
            self._live.stop()  # draws the final state
            self._live = None

    def update(self, progress: Progress) -> None:
        """Take the latest progress of a run."""
        with self._lock:
            run = (progress.label, progress.seed)
            before = self._newest.get(run)
            self._newest[run] = progress
            if self._console.is_terminal:
                return  # the table is redrawn by a thread of its own
            now = self._clock()
            changed = before is None or before.state != progress.state
            if changed or now - self._printed[run] >= PLAIN_EVERY:
                self._printed[run] = now
                line = plain_line(progress, self._horizon, self._metric)
                self._console.print(line, markup=False, highlight=False, soft_wrap=True)

    def render(self) -> Table:
        """Return the current table. If the terminal is too low for it, runs that have ended are left out first."""
        with self._lock:
            newest = list(self._newest.values())
        shown = visible(newest, max(1, self._console.size.height - FRAME))
        whole = Table(box=SIMPLE_HEAD, padding=(0, 1, 0, 0), caption_justify="left")
        whole.caption = Text("\n".join(self._captions(newest, len(shown))), overflow="ellipsis", no_wrap=True)
        whole.add_column("algorithm", style="bold")
        whole.add_column("seed", justify="right")
        whole.add_column("state", min_width=10)
        for heading in (self._time, self._metric.name, "MB on links", "machine", "speed"):
            whole.add_column(heading, justify="right", no_wrap=True)
        for one in shown:
            called, detail = outcome(one.state, one.detail)
            state = Text(called, style=COLOURS.get(called, "yellow"), no_wrap=True, overflow="ellipsis")
            if detail and called not in ("failed", "stopped"):
                state.append(f" {_on_one_line(detail)}", style="dim")
            whole.add_row(
                Text(one.label),
                str(one.seed),
                state,
                time_passed(one, self._horizon),
                score(one, self._metric),
                f"{one.sent_bytes / 1e6:.1f}",
                f"{one.machine_seconds:.1f} s",
                speed(one),
            )
        return whole

    def _captions(self, newest: list[Progress], shown: int) -> list[str]:
        """Return lines like "5 of 12 runs done, 1 failed, 3 not shown", and the reasons of the latest failures."""
        states = [outcome(one.state, one.detail)[0] for one in newest]
        of = "" if self._total is None else f" of {self._total}"
        words = f"{states.count('done')}{of} runs done"
        words += "".join(f", {count} {state}" for state in ("failed", "stopped") if (count := states.count(state)))
        words += f", {len(newest) - shown} not shown" if shown < len(newest) else ""
        left = self._left()
        words += f", about {in_words(left)} left" if left else ""
        failed = [one for one, state in zip(newest, states, strict=True) if state == "failed"][-REASONS:]
        return [words, *(f"{one.label} seed {one.seed}: {_on_one_line(one.detail)}" for one in failed)]


def visible(newest: list[Progress], rows: int) -> list[Progress]:
    """Return at most `rows` runs in their order, those under way before failed ones, and these before finished ones."""
    order = sorted(range(len(newest)), key=lambda i: DROPPED_FIRST.get(newest[i].state, 0))
    return [newest[i] for i in sorted(order[:rows])]
