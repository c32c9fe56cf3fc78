"""Execution of a batch of runs, locally or on a cluster."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Protocol, TypeAlias

from testbed.engines.host.resources import count_cpus
from testbed.engines.registry import create_engine
from testbed.errors import UserError
from testbed.record.progress import Progress
from testbed.record.progress_file import Reporter
from testbed.record.run_dir import RunDir
from testbed.runner.events import Batch, Listener, ProgressCallback
from testbed.runner.forecast import EtaEstimator
from testbed.runner.reruns import RerunManager
from testbed.spec.engines import ENGINES
from testbed.spec.run import RunSpec

if TYPE_CHECKING:
    from testbed.engines.runtime_estimate import RuntimePredictor

    WorkItems: TypeAlias = Sequence[tuple[RunSpec, RunDir]]
    """Runs to execute and their directories."""

event_log = logging.getLogger("testbed.events")
"""Logger for the plan and for run starts and ends. The CLI prints its records only with `--log-level`."""
log = logging.getLogger(__name__)


class Executor(Protocol):
    """Backend that executes runs."""

    def count_slots(self, engine: str) -> int:
        """Return the maximum number of parallel runs on an engine."""

    @property
    def longest_first(self) -> bool:
        """Whether runs should always be submitted in order of decreasing duration."""

    def run(self, work: WorkItems, on_progress: ProgressCallback, keep_going: bool) -> int:
        """Execute all runs and return the number of failures.

        With `keep_going`, training proceeds even if the measured network is outside its tolerance.
        """


@dataclass(frozen=True)
class LocalExecutor:
    """Executor for the local machine."""

    kernel: Path | None
    """Guest kernel; None if the runs need none."""
    jobs: int | None
    timeout: float
    """Wall-clock timeout per run, in seconds."""
    longest_first = False

    def count_slots(self, engine: str) -> int:
        return 1 if ENGINES[engine].real_time else self.jobs or count_cpus()

    def run(self, work: WorkItems, on_progress: ProgressCallback, keep_going: bool) -> int:
        """Execute runs that share an engine, and return the number of failures."""
        timeout, num_failed = self.timeout, 0
        if ENGINES[work[0][0].engine].real_time:
            timeout += max(run.horizon.time for run, _ in work)
        for has_programs in (False, True):
            if group := [(run, run_dir) for run, run_dir in work if bool(run.algorithm.programs) == has_programs]:
                engine = create_engine(group[0][0], on_progress, self.kernel, self.jobs, timeout, keep_going)
                num_failed += engine.run(group)
        return num_failed


@contextmanager
def open_executor(
    runs: Sequence[RunSpec], kernel: Path | None, cluster: str, jobs: int | None, timeout: float
) -> Iterator[Executor]:
    """Yield a Dask executor for the scheduler address `cluster`, or a local executor if it is empty."""
    if not cluster or not runs:
        if simulated := [run for run in runs if ENGINES[run.engine].simulated]:
            from testbed.engines.sim.forkserver import start_server

            start_server(simulated)  # start early to hide its startup latency
        yield LocalExecutor(kernel, jobs, timeout)
        return
    if any(run.algorithm.programs for run in runs):
        raise UserError("programs can only run locally; omit --cluster")
    from testbed.cluster.validation import require_dask

    require_dask()
    from testbed.cluster.executor import connect

    with connect(cluster, runs, kernel, jobs, timeout) as executor:
        yield executor


def execute_batch(
    work: WorkItems,
    executor: Executor,
    listener: Listener,
    forecast: RuntimePredictor | None = None,
    longest_first: bool = False,
    keep_going: bool = False,
    has_result: Callable[[RunDir], bool] = lambda run_dir: run_dir.done,
) -> int:
    """Execute a batch of runs and return the number that produced no result.

    Args:
        work: Runs and their directories.
        executor: Backend that executes the runs.
        listener: Receiver of progress updates.
        forecast: Runtime estimator.
        longest_first: Whether to start the longest runs first, which shortens a large sweep. Otherwise the given order
            is kept, so that comparisons are complete early.
        keep_going: Whether to train even if the measured network is outside its tolerance.
        has_result: Tests whether a directory has a usable result, which a failed rerun must not replace.
    """
    from testbed.engines.runtime_estimate import RuntimePredictor

    if not work:
        return 0
    forecast = forecast or RuntimePredictor()
    if longest_first or executor.longest_first:
        work = sorted(work, key=lambda item: forecast.predict(item[0]), reverse=True)
    runs = tuple(run for run, _ in work)
    log.debug("executing %d runs on the %s engine", len(runs), runs[0].engine)
    eta = EtaEstimator(runs, forecast, executor.count_slots(runs[0].engine))
    reruns = RerunManager(work, has_result)
    reporter = Reporter(reruns.work, eta=eta.estimate_remaining)
    with listener.running(Batch(runs, eta.estimate_remaining)) as on_progress:
        callback = reruns.wrap(_add_logging(on_progress))
        executor.run(reruns.work, _add_stalls(reruns.work, eta.wrap(reporter.wrap(callback))), keep_going)
    return reruns.finish()


def _add_stalls(work: WorkItems, on_progress: ProgressCallback) -> ProgressCallback:
    """Wrap a progress callback so that the last update of a stalled run describes the stall.

    Tuning trials are skipped, because the check can take as long as a trial.
    """
    reported = [(run, run_dir) for run, run_dir in work if not run.workload.validation]
    with_failures = {(run.title, run.seed): (run, run_dir) for run, run_dir in reported if run.failures}

    def wrapper(progress: Progress) -> None:
        if progress.state == "done" and (item := with_failures.get((progress.label, progress.seed))):
            progress = replace(progress, stall=_describe_stall(*item))
        on_progress(progress)

    return wrapper


def _describe_stall(run: RunSpec, run_dir: RunDir) -> str:
    """Return the time and the cause of a finished run's stall, or "" unless the whole run stalled."""
    from testbed.analysis.measures.stalls import find_stalls
    from testbed.analysis.text.failures import format_wait
    from testbed.record.results import load_single_run

    try:
        stalls = find_stalls(load_single_run(run, run_dir.path))
    except Exception:  # the status line must not abort the remaining runs
        log.debug("cannot check %s for a stall", run_dir.path, exc_info=True)
        return ""
    return next((format_wait(stall) for stall in stalls.values() if not stall.is_partial), "")


def _add_logging(on_progress: ProgressCallback) -> ProgressCallback:
    """Wrap a progress callback so that the start and end of each run are logged."""
    started = set()

    def wrapper(progress: Progress) -> None:
        name = f"{progress.label} seed {progress.seed}"
        if progress.state in ("done", "failed"):
            event_log.info("%s ended after %.1f s (%s)", name, progress.machine_seconds, progress.state)
        elif name not in started:
            started.add(name)
            event_log.info("%s started", name)
        on_progress(progress)

    return wrapper
