"""Estimates of how long runs take, from finished runs like them."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from math import ceil
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from testbed.engines.runtime_estimate import Forecast
    from testbed.record.progress import Progress
    from testbed.spec.run import RunSpec


def forecast_of(runs: Sequence[RunSpec], results: Path) -> Forecast:
    """Return an estimate that has learnt from those of these runs that are finished."""
    from testbed.engines.runtime_estimate import Forecast
    from testbed.record.progress_file import FILE, read_report
    from testbed.record.run_dir import RunFolder

    forecast = Forecast()
    for run in runs:
        folder = RunFolder.of(results, run)
        if folder.done and (report := read_report(folder.path / FILE)) is not None:
            forecast.learn(run, report.progress.machine_seconds)
    return forecast


def beyond_limit(runs: Sequence[RunSpec], forecast: Forecast, limit: float) -> str:
    """Return a warning if runs may take longer than `limit` seconds of this machine; else an empty text.

    Runs in real time are not meant: their limit is counted from the horizon on.
    """
    from testbed.analysis.durations import in_words

    needed = [seconds for run in runs if run.engine != "live" and (seconds := forecast.seconds(run)) > limit]
    if not needed:
        return ""
    which = f"{len(needed)} of {len(runs)} runs" if len(runs) > 1 else "the run"
    return (
        f"{which} may take up to {in_words(max(needed))} of this machine, and a run that has not ended after "
        f"{in_words(limit)} is stopped without a result; add --limit {ceil(2 * max(needed) / 3600) * 3600}"
    )


class Countdown:
    """Estimates how long a command's runs still take, and learns from each one that finishes.

    Until the first one has, the rest is assumed to go as fast as what is done.
    """

    def __init__(
        self,
        runs: Sequence[RunSpec],
        forecast: Forecast,
        at_once: int,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        from testbed.engines.runtime_estimate import estimate

        self._clock, self._began = clock, clock()
        self._share_done = {(run.title, run.seed): 0.0 for run in runs}
        self._open = {(run.title, run.seed): run for run in runs}
        self._estimates = {key: estimate(run) for key, run in self._open.items()}
        self._forecast, self._at_once = forecast, at_once
        self._going: dict[tuple[str, int], float] = {}

    def before(self, show: Callable[[Progress], None]) -> Callable[[Progress], None]:
        """Return a function that records progress and passes it on to `show`."""

        def both(progress: Progress) -> None:
            key = progress.label, progress.seed
            ended = progress.state in ("done", "failed")
            if key in self._open:
                self._share_done[key] = 1.0 if ended else min(1.0, progress.time / self._open[key].horizon.time)
            if ended:
                run, _ = self._open.pop(key, None), self._going.pop(key, None)
                if run is not None and progress.state == "done":
                    self._forecast.learn(run, progress.machine_seconds)
            elif key in self._open:
                self._going[key] = progress.machine_seconds
            show(progress)

        return both

    def seconds(self) -> float | None:
        """Return the remaining seconds on this machine; None while that is unknown."""
        from testbed.engines.runtime_estimate import makespan

        if not self._forecast.learnt:
            done = sum(self._share_done.values())
            return (self._clock() - self._began) * (len(self._share_done) / done - 1) if done else None
        each = [self._estimates[key] * self._forecast.scale(run) for key, run in self._open.items()]
        whole = makespan(each, self._at_once)
        return max(0.0, whole - sum(self._going.values()) / self._at_once)
