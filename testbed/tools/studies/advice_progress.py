"""The stage of `testbed advise`, and the wall-clock time that all of its stages still need."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from statistics import mean, median
from threading import Lock
from typing import TYPE_CHECKING

from testbed.analysis.quantities import format_duration
from testbed.engines.estimates.runtime_estimate import STARTUP_TIME, estimate_makespan, estimate_runtime
from testbed.runner.events import Batch, Listener, ProgressCallback
from testbed.runner.tuner.tuning_trials import HORIZON_FRACTIONS

if TYPE_CHECKING:
    from testbed.record.progress import Progress
    from testbed.spec.run import RunSpec

SCREENING, TUNING, VALIDATION = STAGES = ("screening", "tuning", "validation")
REPORT_TIME = 5.0
"""Seconds for comparing the runs of a stage or a round, and for writing its report."""
SIM_STARTUP_TIME = 0.5
"""Seconds of a simulated run that do not depend on its length."""
TRIAL_FACTOR = 2.0
"""Length of an average trial, relative to the untuned time to target."""


@dataclass(frozen=True)
class Status:
    """A snapshot of the progress."""

    stage: str
    """The stage and what it does, such as "Stage 1 of 3, screening (round 2)"."""
    num_done: int
    num_runs: int
    seconds_left: float
    max_seconds_left: float
    """Remaining time if the target needs the whole horizon; equal to `seconds_left` after the screening."""

    def __str__(self) -> str:
        runs = f"{self.num_done} of {self.num_runs} runs done, " if self.num_runs else ""
        return f"{self.stage}: {runs}about {format_time_range(self.seconds_left, self.max_seconds_left)} left"


def format_time_range(low: float, high: float) -> str:
    """Format a range such as "2 min to 40 min", or its upper end if the two are close."""
    return f"{format_duration(low)} to {format_duration(high)}" if high > 1.5 * low else format_duration(high)


class AdviceProgress(Listener):
    """Listener that estimates the remaining time from the speed of each algorithm's latest run.

    Args:
        runs: A simulated run of each candidate, with the whole horizon.
        counts: Number of runs in the tuning and in the validation.
        jobs: Number of parallel runs.
        listener: Receiver of the progress of single runs.
        on_status: Callback that is called, from any thread, whenever a stage starts or a run advances.
    """

    def __init__(
        self, runs: Sequence[RunSpec], counts: Mapping[str, int], jobs: int,
        listener: Listener, on_status: Callable[[Status], None],
    ) -> None:  # fmt: skip
        self._runs = {run.algorithm.label: run for run in runs}
        self.counts, self._jobs, self._listener, self._on_status = (
            {**counts, SCREENING: len(runs)},
            jobs,
            listener,
            on_status,
        )
        self._horizon = runs[0].horizon.time
        self._stage, self._title, self._round = SCREENING, "", 0
        self._times: Mapping[str, float] = {}
        self._scales: dict[str, float] = {}
        self._done: list[float] = []
        self._active: dict[tuple[str, int], float] = {}
        self._lock = Lock()

    def start_round(self, index: int) -> None:
        """Start the round of the screening that has the horizon `HORIZON_FRACTIONS[index]`."""
        self._round, length = index, format_duration(max(1.0, HORIZON_FRACTIONS[index] * self._horizon))
        self._start(SCREENING, f"(round {index + 1}, runs of {length})")

    def start_stage(self, stage: str, names: str, times: Mapping[str, float]) -> None:
        """Start the tuning or the validation of the algorithms whose times to target are `times`."""
        self._times = times
        self._start(stage, f"({names})")

    def _start(self, stage: str, detail: str) -> None:
        self._stage, self._title = stage, f"Stage {STAGES.index(stage) + 1} of {len(STAGES)}, {stage} {detail}"
        self._done, self._active = [], {}
        self._publish()

    @contextmanager
    def running(self, batch: Batch) -> Iterator[ProgressCallback]:
        runs = {(run.title, run.seed): run for run in batch.runs}

        def update(progress: Progress) -> None:
            forward(progress)
            with self._lock:
                key, seconds = (progress.label, progress.seed), progress.machine_seconds
                if (run := runs.get(key)) is None:
                    return
                self._active[key] = seconds
                if progress.state in ("done", "failed"):
                    del runs[key]
                    self._done.append(self._active.pop(key))
                if progress.state == "done" and run.engine == "sim" and progress.time > 0:
                    work = max(_estimate_work(run, progress.time), 1e-9)
                    self._scales[run.algorithm.label] = max(seconds - SIM_STARTUP_TIME, seconds / 2) / work
                self._publish()

        with self._listener.running(batch) as forward:
            yield update

    def _publish(self) -> None:
        total, num_done = self.counts[self._stage], len(self._done)
        num_left, later = max(total - num_done, len(self._active)), STAGES[STAGES.index(self._stage) + 1 :]
        if self._done:
            current = REPORT_TIME + estimate_makespan([mean(self._done)] * num_left, self._jobs)
        else:
            current = self.estimate(self._stage, self._round, self._round)
        current = max(REPORT_TIME, current - sum(self._active.values()) / self._jobs)
        low = high = current + sum(self.estimate(stage, self._round) for stage in later)
        if self._stage == SCREENING:
            last = len(HORIZON_FRACTIONS) - 1
            high = current + sum(self.estimate(stage, last, self._round + 1) for stage in STAGES)
        self._on_status(Status(self._title, num_done, num_done + num_left, low, high))

    def estimate(self, stage: str, last_round: int, first_round: int = 0) -> float:
        """Estimate the seconds of a stage, supposing that the screening ends with `last_round`."""
        if stage == SCREENING:
            lengths = [fraction * self._horizon for fraction in HORIZON_FRACTIONS[first_round : last_round + 1]]
            rounds = [[self._predict(run, time) for run in self._runs.values()] for time in lengths]
            return sum(REPORT_TIME + estimate_makespan(seconds, self._jobs) for seconds in rounds)
        times = self._times or dict.fromkeys(self._runs, HORIZON_FRACTIONS[last_round] * self._horizon / 2)
        factor, engine = (TRIAL_FACTOR, "sim") if stage == TUNING else (1.0, "virtual")
        runs = [(self._runs[label], min(factor * time, self._horizon)) for label, time in times.items()]
        typical = median(self._predict(replace(run, engine=engine), time) for run, time in runs)
        return REPORT_TIME + estimate_makespan([typical] * self.counts[stage], self._jobs)

    def _predict(self, run: RunSpec, time: float) -> float:
        training = _estimate_work(replace(run, engine="sim"), time)
        scale = self._scales.get(run.algorithm.label) or median(self._scales.values() or [1.0])
        startup = SIM_STARTUP_TIME if run.engine == "sim" else STARTUP_TIME
        return startup + scale * training + _estimate_work(run, time) - training


def _estimate_work(run: RunSpec, time: float) -> float:
    """Return the uncalibrated seconds, without the start-up, of a run that lasts `time` virtual seconds."""
    horizon = replace(
        run.horizon, time=time, evaluate_every=min(run.horizon.evaluate_every, time / 10), until_target=False
    )
    return estimate_runtime(replace(run, horizon=horizon)) - STARTUP_TIME
