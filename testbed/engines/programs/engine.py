"""Engine that executes user programs as the runs of an experiment."""

import logging
from collections.abc import Sequence
from contextlib import nullcontext, suppress
from pathlib import Path

from testbed.engines.inputs import describe_inputs
from testbed.engines.live.engine import lock_host
from testbed.engines.programs.prepare import prepare_programs
from testbed.engines.programs.records import ProgramRecords
from testbed.engines.programs.supervisor import ProgramSupervisor, choose_date
from testbed.engines.programs.written_files import check_shared_files
from testbed.engines.scheduler import ProgressCallback, RunHandle, WorkItem, schedule_runs
from testbed.engines.virtual.capacity import get_max_jobs
from testbed.engines.virtual.guest import compile_project
from testbed.record.output import FILES_DIR
from testbed.record.progress import Progress, State
from testbed.record.provenance.environment import collect_environment
from testbed.record.run_dir import RunDir
from testbed.record.superseded import SUPERSEDED
from testbed.spec.run import RunSpec
from testbed.system.resources import count_cpus
from testbed.system.workdirs import validate_guest_paths

log = logging.getLogger(__name__)


class ProgramEngine:
    """Engine for user programs. If `kernel` is None, runs execute sequentially on the host kernel."""

    def __init__(
        self, kernel: Path | None, on_progress: ProgressCallback, *, jobs: int | None, timeout: float, keep_going: bool
    ) -> None:
        self._kernel, self._jobs = kernel, (jobs or count_cpus()) if kernel else 1
        self._on_progress, self._timeout, self._keep_going = on_progress, timeout, keep_going

    def run(self, work: Sequence[WorkItem]) -> int:
        """Execute the runs and return the number of failures."""
        if self._kernel:
            validate_guest_paths(self._kernel)
            compile_project()
        jobs = min(self._jobs, get_max_jobs([run for run, _ in work])) if work else 1
        with nullcontext() if self._kernel else lock_host():
            return schedule_runs(work, self._create_handle, self._on_progress, jobs, self._timeout)

    def _create_handle(self, run: RunSpec, run_dir: RunDir, running: Sequence[_ProgramRun]) -> _ProgramRun:
        records, busy_cores = ProgramRecords(run, run_dir), [handle.programs.guest.core for handle in running]
        programs = ProgramSupervisor(self._kernel, self._timeout, records.add, busy_cores)
        return _ProgramRun(run, run_dir, programs, records, self._keep_going)


class _ProgramRun(RunHandle):
    """Handle for a run that executes user programs."""

    def __init__(
        self, run: RunSpec, run_dir: RunDir, programs: ProgramSupervisor, records: ProgramRecords, keep_going: bool
    ) -> None:
        super().__init__(run, run_dir)
        self.programs, self._records, self._keep_going = programs, records, keep_going

    def start(self) -> None:
        run, kernel, date = self.run, self.programs.guest.kernel, choose_date(self.run)
        clock = {"guest_date": date.isoformat()} if kernel else {}
        self.run_dir.begin(run, collect_environment(kernel, run.algorithm) | describe_inputs(run) | clock)
        programs = prepare_programs(run.algorithm.programs, run, run.algorithm.folder)
        self.programs.guest.recorder = self.run_dir.start_recorder()
        self.programs.start(run, programs, run.algorithm.folder, self.run_dir.path.resolve(), self._keep_going, date)
        self.fd = self.programs.pidfd
        self._update("booting")

    def poll(self, readable: bool) -> None:
        last_report = self.programs.last_report
        if self.programs.poll(0) or self._records.error or self.programs.has_failed_service:
            self._finish()
        else:
            if self.programs.last_report != last_report:
                self.last_progress = self.elapsed
            self._update("training" if self.programs.outcome.time else "booting")

    def time_out(self, timeout: float) -> None:
        self.programs.time_out()
        self._finish()

    def fail(self, reason: str) -> None:
        reason = self._records.mask(reason)
        self.close()
        notices = self.programs.outcome.file_notices
        if self.run_dir.has_files:
            directory = self.run_dir.path / FILES_DIR
            notices.append(f"The run's files are in {directory}; the next attempt moves them to {SUPERSEDED}/")
        with suppress(OSError, ValueError):  # for example, a full disk
            self._records.finish(self.programs.outcome)
        self.run_dir.fail("\n".join([reason, *notices, "", self._records.get_tail()]))
        self._update("failed", reason.splitlines()[0])
        self._log_file_notices()

    def _log_file_notices(self) -> None:
        for notice in self.programs.outcome.file_notices:
            log.warning("%s seed %d: %s.", self.run.title, self.run.seed, notice)

    def close(self) -> None:
        self.programs.close()

    def _check_shared_files(self) -> str:
        """On the host's kernel, runs share their files. Return an error if this one read what another wrote."""
        recorder = self.programs.guest.recorder
        if self.programs.guest.kernel or recorder is None:
            return ""
        return check_shared_files(self.run, self.run_dir.path.resolve(), recorder.read_events())

    def _finish(self) -> None:
        if (
            error := self._check_shared_files()
            or self._records.error
            or self._records.describe_failure(self.programs.outcome)
        ):
            self.fail(error)
            return
        self.close()
        self._log_file_notices()
        self._records.finish(self.programs.outcome)
        self.run_dir.finish()
        self._update("done")

    def _update(self, state: State, detail: str = "") -> None:
        run, outcome, records = self.run, self.programs.outcome, self._records
        sent_bytes = outcome.total_bytes or outcome.sent_bytes
        fields = run.title, run.seed, state, outcome.time, records.score, sent_bytes, self.elapsed, detail
        self.updates.append(Progress(*fields, scored=records.score_time))
        self.finished = state in ("done", "failed")
