"""Wall-clock time estimates, calibrated on similar finished runs."""

import time
from collections.abc import Callable, Sequence
from math import ceil
from pathlib import Path

from testbed.analysis.quantities import format_duration
from testbed.engines.timeout import restarts_on_progress
from testbed.record.progress_file import FILE, read_report
from testbed.record.run_dir import RunDir
from testbed.spec.engines import ENGINES
from testbed.spec.run import RunSpec
lazy from testbed.engines.estimates.runtime_estimate import (
    TARGET_FRACTION,
    RuntimePredictor,
    estimate_makespan,
    estimate_runtime,
)
lazy from testbed.record.progress import Progress

MIN_PROGRESS = 0.2
MIN_TRAINING_TIME = 60.0
"""Progress is extrapolated after that fraction of a run, or this many seconds. The first steps are the slowest."""
MAX_PROGRESS_TO_TARGET = 0.8
"""Progress that is assumed for a run that has not met its target when expected."""


def build_forecast(runs: Sequence[RunSpec], results: Path) -> RuntimePredictor:
    """Return a runtime estimator fitted to the finished runs among `runs`."""
    forecast = RuntimePredictor()
    for run in runs:
        run_dir = RunDir.for_run(results, run)
        report = read_report(run_dir.path / FILE) if run_dir.done else None
        if report is not None and report.progress.machine_seconds > 0:  # earlier versions could store negative times
            forecast.update(run, report.progress.machine_seconds)
    return forecast


def format_timeout_warning(runs: Sequence[RunSpec], forecast: RuntimePredictor, timeout: float) -> str:
    """Return a warning if any run is expected to exceed the timeout, or an empty string.

    Real-time runs are exempt, because their timeout starts at the horizon.
    """
    limited = [run for run in runs if not ENGINES[run.engine].real_time and not restarts_on_progress(timeout, run)]
    overruns = [eta for run in limited if (eta := forecast.predict(run)) > timeout]
    if not overruns:
        return ""
    subject = f"{len(overruns)} of {len(runs)} runs" if len(runs) > 1 else "the run"
    hint = f"use --timeout {ceil(2 * max(overruns) / 3600) * 3600}"
    longest = format_duration(max(overruns))
    return f"{subject} may take up to {longest} but will time out after {format_duration(timeout)}; {hint}"


class EtaEstimator:
    """Estimator of a batch's remaining wall-clock time, refined as runs finish.

    Until a run has finished, the progress so far is extrapolated linearly, without the time that the runs took to
    start. Programs show no progress, because they may exit long before their horizon.
    """

    def __init__(
        self,
        runs: Sequence[RunSpec],
        forecast: RuntimePredictor,
        jobs: int,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._clock, self._start_time = clock, clock()
        self._progress = {(run.title, run.seed): 0.0 for run in runs}
        self._unfinished = {(run.title, run.seed): run for run in runs}
        self._estimates = {key: estimate_runtime(run) for key, run in self._unfinished.items()}
        self._forecast, self._jobs = forecast, jobs
        self._elapsed: dict[tuple[str, int], float] = {}
        self._training_start: float | None = None

    def wrap(self, on_progress: Callable[[Progress], None]) -> Callable[[Progress], None]:
        """Wrap a progress callback so that each update also refines the estimate."""

        def wrapper(progress: Progress) -> None:
            key = progress.label, progress.seed
            ended = progress.state in ("done", "failed")
            if key in self._unfinished and (ended or not self._unfinished[key].algorithm.programs):
                self._progress[key] = 1.0 if ended else _estimate_progress(self._unfinished[key], progress)
            if self._training_start is None and progress.time > 0:
                self._training_start = self._clock()
            if ended:
                run, _ = self._unfinished.pop(key, None), self._elapsed.pop(key, None)
                if run is not None and progress.state == "done":
                    self._forecast.update(run, progress.machine_seconds)
            elif key in self._unfinished:
                self._elapsed[key] = progress.machine_seconds
            on_progress(progress)

        return wrapper

    def estimate_remaining(self) -> float | None:
        """Return the remaining wall-clock seconds, or None if there is no estimate yet."""
        if not self._forecast.calibrated:
            return self._extrapolate()
        durations = [self._estimates[key] * self._forecast.get_scale(run) for key, run in self._unfinished.items()]
        total = estimate_makespan(durations, self._jobs)
        return max(0.0, total - sum(self._elapsed.values()) / self._jobs)

    def _extrapolate(self) -> float | None:
        fractions = [self._progress[key] for key in list(self._unfinished)]
        done = sum(fractions)
        if self._training_start is None or not done:
            return None
        training_time = self._clock() - self._training_start
        if done < MIN_PROGRESS and training_time < MIN_TRAINING_TIME:
            return None
        startup_time = self._training_start - self._start_time
        num_queued = max(0, len(fractions) - self._jobs)
        return training_time * (len(fractions) / done - 1) + startup_time * ceil(num_queued / self._jobs)


def _estimate_progress(run: RunSpec, progress: Progress) -> float:
    """Return the fraction of a run that is complete."""
    fraction = progress.fraction or 0.0
    if not fraction and not run.horizon.open_end:
        fraction = min(1.0, progress.time / run.horizon.time)
    if run.stops_at_target and not run.algorithm.is_isolated:
        return max(fraction, min(fraction / TARGET_FRACTION, MAX_PROGRESS_TO_TARGET))
    return fraction
