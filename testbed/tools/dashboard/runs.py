"""Discovery of runs and their status, without reading their Parquet tables."""

import re
import time
from collections import defaultdict
from collections.abc import Collection, Iterator
from dataclasses import dataclass, field, replace
from functools import cache
from pathlib import Path

from testbed.analysis.measures.run_status import get_display_status
from testbed.analysis.quantities import format_duration
from testbed.errors import UserError
from testbed.record.annotations.selection import read_selection
from testbed.record.progress_file import DEAD_AFTER, FILE, BatchProcess, Report, read_report
from testbed.record.run_dir import RunDir, find_run_dirs
from testbed.record.superseded import get_rerun_path
from testbed.record.symlinks import ExternalLinkError, check_symlinks
from testbed.runner.tuner.tuning_trials import HORIZON_FRACTIONS, TRIALS_DIR
from testbed.spec.metric import METRICS
from testbed.terminal.progress import FINAL_STATES, format_progress
from testbed.terminal.watch import CommandStatus

STALE_AFTER = 10.0
"""Seconds without a progress report after which the time of the last update is shown."""
_STAGE_NAME = re.compile(r"(advice-.+)-(race|steps|proof)(?:-(\d+))?(?:-sim)?")
_STAGES = {"race": "screening", "steps": "tuning", "proof": "validation"}


@dataclass(frozen=True)
class Run:
    """Snapshot of a run directory."""

    path: Path
    mtime_ns: int
    """Modification time of the directory, in nanoseconds since the epoch."""
    ended: bool
    report: Report | None
    """Latest progress report. Runs from early versions have none."""
    refusal: str = ""
    """Reason why the files of its experiment must not be read; empty if they may."""
    is_batch_over: bool = False
    """Whether a later command deselected other runs of its batch, which would otherwise seem to be pending."""

    @property
    def label(self) -> str:
        return self.path.parent.name

    @property
    def seed(self) -> int:
        return int(self.path.name.partition("seed")[2].removeprefix("="))  # a rerun is named rerun-seedN

    @property
    def report_age(self) -> float:
        """Seconds since the last progress report, or 0 if the run has ended or its process is known to be alive.

        For a process in another container, the reports are the only sign of liveness.
        """
        if self.ended or self.report is None or self.report.owner.is_alive:
            return 0.0
        return time.time() - self.report.updated_at

    @property
    def active(self) -> bool:
        return not self.ended and self.report is not None and self.report_age < DEAD_AFTER

    def describe(self, name: str = "") -> str:
        """Format the status of the run on one line, under its display `name`."""
        if self.refusal:
            return f"{name or self.label} seed {self.seed}: not read"
        if self.report is None or (self.ended and self.report.progress.state not in FINAL_STATES):
            return f"{name or self.label} seed {self.seed}: {self.outcome}"
        line = format_progress(self.report.progress, self.report.horizon, METRICS[self.report.metric], name)
        if self.report_age >= DEAD_AFTER:
            return f"{line} - not responding"
        return line if self.report_age < STALE_AFTER else f"{line} - last update {format_duration(self.report_age)} ago"

    @property
    def outcome(self) -> str:
        """One of "done", "failed", "stopped", "running" or "unfinished" (not started, or killed)."""
        if self.refusal:
            return "failed"
        if not self.ended:
            return "running" if self.active else "unfinished"
        if RunDir(self.path).done and not RunDir(self.path).is_intact:
            return "failed"
        if self.report is None or self.report.progress.state not in FINAL_STATES:
            return (
                "done" if RunDir(self.path).done else get_display_status("failed", RunDir(self.path).failure or "")[0]
            )
        return get_display_status(self.report.progress.state, self.report.progress.detail)[0]


@dataclass(frozen=True)
class ExperimentRuns:
    """Runs in an experiment directory."""

    runs: list[Run] = field(default_factory=list)
    trials: list[Run] = field(default_factory=list)
    """Learning rate trials."""


@dataclass(frozen=True, order=True)
class Stage:
    """A stage of `testbed advise`, which stores each as an experiment."""

    advice: str
    """The name that all stages share."""
    index: int
    attempt: int
    """Round of screening; 0 for the other stages, and for the only round of early versions."""

    @classmethod
    def parse(cls, name: str) -> Stage | None:
        """Return the stage that a directory holds, if any."""
        match = _STAGE_NAME.fullmatch(name)
        return cls(match[1], list(_STAGES).index(match[2]), int(match[3] or 0)) if match else None

    @property
    def title(self) -> str:
        """A name such as "screening (round 2)"."""
        return list(_STAGES.values())[self.index] + (f" (round {self.attempt})" if self.attempt else "")

    @property
    def is_probe(self) -> bool:
        """Whether its runs last only a fraction of the horizon."""
        return 0 < self.attempt < len(HORIZON_FRACTIONS)

    @property
    def is_last(self) -> bool:
        return self.index == len(_STAGES) - 1

    def describe(self) -> str:
        """Describe the position of the stage."""
        text = f"Stage {self.index + 1} of {len(_STAGES)} of testbed advise: {self.title}."
        return f"{text} Its runs are deliberately short." if self.is_probe else text


def is_addressable(path: Path) -> bool:
    """Return whether `path` can be addressed by a URL. File names may contain newlines or invalid UTF-8."""
    try:
        str(path).encode()
    except UnicodeEncodeError:
        return False
    return "\n" not in str(path)


def _find_refusal(experiment: Path) -> str:
    """Return the reason why an experiment's files must not be read, or an empty string."""
    try:
        check_symlinks(experiment)
    except ExternalLinkError as error:
        return f"{error}."
    return ""


def _find_omitted(experiment: Path, runs: list[Run]) -> list[Run]:
    if not runs or runs[0].refusal:
        return []
    try:
        omitted = read_selection(experiment).omitted_runs
    except UserError:  # reported when the results are loaded
        return []
    return [run for run in runs if (run.label, run.seed) in omitted]


def _select_runs(experiments: dict[Path, ExperimentRuns]) -> dict[Path, ExperimentRuns]:
    """Drop the deselected runs, and the directories that have nothing else."""
    omitted = {run.path: run for path, group in experiments.items() for run in _find_omitted(path, group.runs)}
    past_batches = {run.report.owner for run in omitted.values() if run.report}
    selected = {}
    for path, group in experiments.items():
        runs = []
        for run in group.runs:
            if run.ended and run.report and run.report.owner in past_batches:
                run = replace(run, is_batch_over=True)
            if run.path not in omitted:
                runs.append(run)
        if runs or group.trials:
            selected[path] = ExperimentRuns(runs, group.trials)
    return selected


class RunScanner:
    """Run scanner that caches each progress report until its directory changes."""

    def __init__(self) -> None:
        self._cache: dict[Path, Run] = {}

    def scan(self, root: Path) -> dict[Path, ExperimentRuns]:
        """Find the selected runs and the trials under `root`, grouped by experiment directory."""
        experiments: dict[Path, ExperimentRuns] = defaultdict(ExperimentRuns)
        find_refusal = cache(_find_refusal)  # once per experiment and scan
        for path in find_run_dirs(root):
            experiment = path.parents[1]
            if not experiment.is_relative_to(root) or not is_addressable(experiment.relative_to(root)):
                continue
            if (run := self._read_current(path, find_refusal(experiment))) is None:
                continue
            if experiment.parent.name == TRIALS_DIR and experiment.parents[1].is_relative_to(root):
                experiments[experiment.parents[1]].trials.append(run)
            else:
                experiments[experiment].runs.append(run)
        return _select_runs(experiments) or dict(experiments)  # a deselected configuration can be opened by itself

    def read_run(self, path: Path) -> Run | None:
        """Return a snapshot of a run or of its active rerun, or None if it no longer exists."""
        return self._read_current(path, _find_refusal(path.parents[1]))

    def _read_current(self, path: Path, refusal: str) -> Run | None:
        if refusal:
            return Run(path, mtime_ns=0, ended=True, report=None, refusal=refusal)
        run, rerun = self._read_run(path), self._read_run(get_rerun_path(path))
        return rerun if run and rerun and rerun.active else run

    def _read_run(self, run_dir: Path) -> Run | None:
        """Return a snapshot of a run directory, or None if it no longer exists."""
        try:
            mtime_ns = run_dir.stat().st_mtime_ns
        except OSError:
            return None
        run = self._cache.get(run_dir)
        if run is None or run.mtime_ns != mtime_ns:
            report = read_report(run_dir / FILE)
            ended = report is not None and report.progress.state in FINAL_STATES
            ended = ended or any((run_dir / marker).exists() for marker in ("DONE", "FAILED"))
            run = Run(run_dir, mtime_ns, ended, report)
            if time.time_ns() - mtime_ns > 1e9:  # a recent mtime could be shared by a later change
                self._cache[run_dir] = run
        return run


def describe_active_commands(runs: Collection[Run]) -> Iterator[str]:
    """Yield a status line per active command, such as "3 of 6 runs ended after 41 s, about 40 s left"."""
    reports: dict[BatchProcess, list[Report]] = defaultdict(list)
    for run in runs:
        if run.report is not None and not run.is_batch_over:
            reports[run.report.owner].append(run.report)
    for command, group in reports.items():
        is_followed = any(other.started_at > command.started_at for other in reports)
        if is_followed and all(report.progress.state in FINAL_STATES for report in group):
            continue  # its other runs have been replaced
        alive = command.may_be_running(max(report.updated_at for report in group))
        status = CommandStatus("", command, tuple(group), alive, time.time() - command.started_at)
        if status.active:
            yield status.describe()
