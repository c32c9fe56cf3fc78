"""Execution of a batch of runs, locally or on a cluster. A rerun replaces a finished run only once it succeeds."""

import logging
import os
import shutil
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from functools import cache
from itertools import product
from pathlib import Path
from typing import TYPE_CHECKING, Protocol

from testbed.engines.registry import create_engine
from testbed.errors import DISK_FULL, DiskFullError, UserError, convert_write_errors
from testbed.paths import format_command
from testbed.record.progress import Progress
from testbed.record.progress_file import Reporter
from testbed.record.provenance.cpu_types import accept_worker_cpus
from testbed.record.run_dir import RunDir, find_run_dirs, lock_experiment
from testbed.record.superseded import SUPERSEDED, get_current_path, get_rerun_path, is_rerun, swap_in
from testbed.runner.events import Batch, Listener, ProgressCallback
from testbed.runner.forecast import EtaEstimator
from testbed.spec.engines import ENGINES
from testbed.spec.run import RunSpec
from testbed.spec.user_files import ALGORITHM, PROGRAM, list_role_dirs
from testbed.system.resources import count_cpus
from testbed.system.signals import defer_signals
from testbed.workload.backends.base import resolve_torch
lazy from testbed.analysis.measures.failures.stalls import find_stalls
lazy from testbed.analysis.text.failures import format_wait
lazy from testbed.engines.estimates.runtime_estimate import RuntimePredictor
lazy from testbed.engines.sim.startup.forkserver import start_server
lazy from testbed.record.results import load_single_run
lazy from testbed.runner.cluster.executor import connect
lazy from testbed.runner.cluster.validation import require_dask

if TYPE_CHECKING:
    type WorkItems = Sequence[tuple[RunSpec, RunDir]]
    """Runs to execute and their directories."""

event_log = logging.getLogger("testbed.events")
"""Logger for the plan and for run starts and ends. The CLI prints its records only with `--log-level`."""
MIN_FREE_BYTES = 50_000
"""Free space below which a failed run is attributed to a full disk."""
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
    pdb: bool = False
    """Whether an exception in a simulated run opens the debugger."""
    longest_first = False

    def count_slots(self, engine: str) -> int:
        if ENGINES[engine].real_time:  # parallel runs would distort each other's times
            return 1
        return self.jobs or count_cpus()

    def run(self, work: WorkItems, on_progress: ProgressCallback, keep_going: bool) -> int:
        """Execute runs that share an engine, and return the number of failures."""
        first_run, _ = work[0]
        timeout = self.timeout
        if ENGINES[first_run.engine].real_time:
            timeout += max(run.horizon.time for run, _ in work)

        num_failed = 0
        for group in _group_by_engine_settings(work):
            run, _ = group[0]
            if (threads := resolve_torch(run).threads) > count_cpus():
                log.warning("torch.threads (%d) exceeds the cores (%d), which slows every step", threads, count_cpus())
            engine = create_engine(run, on_progress, self.kernel, self.jobs, timeout, keep_going, self.pdb)
            num_failed += engine.run(group)
        return num_failed


def _group_by_engine_settings(work: WorkItems) -> Iterator[WorkItems]:
    """Yield the groups of runs that can share an engine instance: algorithms, then programs, by `torch` settings."""
    torch_configs = dict.fromkeys(resolve_torch(run) for run, _ in work)
    for has_programs, torch_config in product((False, True), torch_configs):
        group = []
        for run, run_dir in work:
            if bool(run.algorithm.programs) == has_programs and resolve_torch(run) == torch_config:
                group.append((run, run_dir))
        if group:
            yield group


@contextmanager
def open_executor(
    runs: Sequence[RunSpec], kernel: Path | None, cluster: str, jobs: int | None, timeout: float, pdb: bool = False
) -> Iterator[Executor]:
    """Yield a Dask executor for the scheduler address `cluster`, or a local executor if it is empty."""
    if not cluster or not runs:
        simulated = [run for run in runs if ENGINES[run.engine].simulated]
        if simulated:
            start_server(simulated)  # start early to hide its startup latency
        yield LocalExecutor(kernel, jobs, timeout, pdb)
        return
    if any(run.algorithm.programs for run in runs):
        raise UserError("programs can only run locally; omit --cluster")
    require_dask()
    with connect(cluster, runs, kernel, jobs, timeout) as executor, accept_worker_cpus():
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
    _, first_dir = work[0]

    may_stall = {}
    for run, run_dir in reruns.work:
        is_trial = bool(run.workload.validation)
        if run.failures and not is_trial:  # the check for stalls can take as long as a trial
            may_stall[run.title, run.seed] = (run, run_dir)
    started = set()
    warned = set()

    def update(progress: Progress) -> None:
        key = progress.label, progress.seed
        if progress.state == "done" and key in may_stall:
            progress = replace(progress, stall=_describe_stall(*may_stall[key]))
        if progress.warning and (key, progress.warning) not in warned:
            warned.add((key, progress.warning))
            log.warning("%s seed %d: %s", *key, progress.warning)
        reporter.update(progress)
        if progress.state in ("done", "failed"):
            reruns.swap(key)
            event_log.info("%s seed %d ended after %.1f s (%s)", *key, progress.machine_seconds, progress.state)
        elif key not in started:
            started.add(key)
            event_log.info("%s seed %d started", *key)
        on_progress(progress)
        if progress.state == "failed":
            experiment_dir = first_dir.path.parents[1]
            _require_space(experiment_dir, progress.detail)

    with listener.running(Batch(runs, eta.estimate_remaining)) as on_progress:
        executor.run(reruns.work, eta.wrap(update), keep_going)
    num_failed = reruns.finish()
    if any(_lacks_opened_files(run, run_dir) for run, run_dir in work):
        _warn_about_unrecorded_files()
    return num_failed


def _lacks_opened_files(run: RunSpec, run_dir: RunDir) -> bool:
    """Return whether a program or a custom algorithm has finished, and the system did not report what it opened."""
    is_custom = not list_role_dirs(run).keys().isdisjoint((PROGRAM, ALGORITHM))
    return is_custom and run_dir.done and not run_dir.read_files(run).is_recorded


@cache
def _warn_about_unrecorded_files() -> None:
    log.warning(
        "this system does not report which files your code opens, so only edits to the files that it names are sure "
        "to repeat a run; after other edits, use a new --name"
    )


def _require_space(directory: Path, reason: str) -> None:
    """Raise DiskFullError if a run failed for lack of space, because the following runs would fail too."""
    reports_full_disk = any(os.strerror(code) in reason for code in DISK_FULL)
    with suppress(OSError):
        if reports_full_disk or shutil.disk_usage(directory).free < MIN_FREE_BYTES:
            raise DiskFullError(directory)


def _describe_stall(run: RunSpec, run_dir: RunDir) -> str:
    """Return the time and the cause of a finished run's stall, or "" unless the whole run stalled."""
    try:
        stalls = find_stalls(load_single_run(run, run_dir.path))
    except Exception:  # the status line must not abort the remaining runs
        log.debug("cannot check %s for a stall", run_dir.path, exc_info=True)
        return ""
    for stall in stalls.values():
        if not stall.is_partial:
            return format_wait(stall)
    return ""


class RerunManager:
    """Manager that redirects reruns to staging directories to protect existing results.

    Args:
        work: (run, final directory) pairs.
        has_result: Tests whether a directory has a usable result, which a failed rerun must not replace.

    Attributes:
        work: (run, output directory) pairs to pass to the engine.
    """

    def __init__(self, work: WorkItems, has_result: Callable[[RunDir], bool]) -> None:
        self.work: list[tuple[RunSpec, RunDir]] = []
        self._has_result = has_result
        self._final_dirs = {(run.title, run.seed): run_dir for run, run_dir in work}
        self._pending: dict[tuple[str, int], RunDir] = {}
        self._num_swapped = 0
        for run, run_dir in work:
            rerun = RunDir(get_rerun_path(run_dir.path))
            with convert_write_errors():
                rerun.clear()
            if has_result(run_dir):
                self._pending[run.title, run.seed] = rerun
                self.work.append((run, rerun))
            else:
                self.work.append((run, run_dir))

    def swap(self, key: tuple[str, int]) -> None:
        """Move the rerun with this title and seed into place, if it has succeeded."""
        rerun = self._pending.get(key)
        if rerun is None or not self._has_result(rerun):
            return
        try:
            with defer_signals():  # Ctrl-C must not leave the swap half done
                swap_in(rerun.path)
                del self._pending[key]
                self._num_swapped += 1
        except OSError as error:
            log.warning("%s cannot be moved into place: %s", rerun.path, error)

    def finish(self) -> int:
        """Log replaced runs and failed reruns, and return the number of runs that produced no result."""
        if self._num_swapped:
            runs = "the replaced run" if self._num_swapped == 1 else f"the {self._num_swapped} replaced runs"
            log.info("kept %s in <algorithm>/%s; to delete: %s clean --superseded", runs, SUPERSEDED, format_command())
        for rerun in self._pending.values():
            if not rerun.done:
                current = get_current_path(rerun.path)
                log.warning("%s still holds the previous run, as its rerun failed; see %s/FAILED", current, rerun.path)

        num_failed = 0
        for key, run_dir in self._final_dirs.items():
            if key in self._pending or not self._has_result(run_dir):
                num_failed += 1
        return num_failed


def complete_swaps(root: Path) -> None:
    """Swap in the finished reruns that a killed command has left in an experiment's directory.

    Raises:
        UserError: If a swap is pending and the directory is locked or not writable.
    """

    def find_finished() -> list[Path]:
        return [path for path in find_run_dirs(root, reruns=True) if is_rerun(path) and RunDir(path).is_intact]

    if find_finished():
        with lock_experiment(root), convert_write_errors(), defer_signals():
            for path in find_finished():  # another command may have swapped some before the lock was taken
                swap_in(path)
