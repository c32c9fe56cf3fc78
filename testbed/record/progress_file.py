"""The `progress.json` file through which other processes monitor a run.

The file is replaced atomically about once per second, and retains the final state when the run ends.
"""

import hashlib
import json
import os
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from threading import Lock

lazy from pydantic import TypeAdapter

from testbed.record.progress import Progress
from testbed.record.run_dir import RunDir, find_run_dirs
from testbed.spec.metric import METRICS
from testbed.spec.run import RunSpec
from testbed.spec.serialisation import serialise
from testbed.system.atomic_write import write_atomically

FILE = "progress.json"
REPORT_INTERVAL = 1.0
"""Wall-clock seconds between reports while the state is unchanged."""
DEAD_AFTER = 180.0
"""Seconds without a report after which a process on another machine is presumed dead."""
MAX_POINTS = 64
"""Maximum length of a curve. Longer curves are downsampled by a factor of two."""

type Curve = list[tuple[float, float]]


@dataclass(frozen=True)
class BatchProcess:
    """The process that executes a batch of runs. Each field is stored under its alias, if it has one."""

    pid: int = field(metadata={"alias": "process"})
    """Process ID."""
    start_ticks: int = field(metadata={"alias": "born"})
    """Process start time in clock ticks since boot, used to detect PID reuse."""
    started_at: float = field(metadata={"alias": "began"})
    """Unix time at which the batch started."""
    num_runs: int = field(metadata={"alias": "runs"})
    """Number of runs in the batch."""
    namespace: str = ""
    """Digest of the machine and the container in which `pid` is valid. Earlier versions recorded none."""

    @classmethod
    def from_pid(cls, pid: int, runs: int) -> BatchProcess:
        """Create the record for a process that is starting a batch now."""
        return cls(pid, _read_start_ticks(pid), time.time(), runs, _identify_namespace())

    @property
    def is_alive(self) -> bool:
        """Whether the process is seen to run on this machine."""
        if self.namespace and not self.is_local:
            return False
        return _read_start_ticks(self.pid) == self.start_ticks != -1

    @property
    def is_local(self) -> bool:
        """Whether the process is known to have started on this machine, and in this container."""
        return self.namespace == _identify_namespace()

    def may_be_running(self, last_report: float) -> bool:
        """Return whether the process is alive. On another machine, the Unix time of its last report decides."""
        if self.is_local:
            return self.is_alive
        return self.is_alive or time.time() - last_report < DEAD_AFTER


def _identify_namespace() -> str:
    """Return a digest that is equal for processes that see the same process IDs."""
    try:
        identity = Path("/proc/sys/kernel/random/boot_id").read_text() + os.readlink("/proc/self/ns/pid")
    except OSError:  # macOS has no /proc
        identity = os.uname().nodename
    return hashlib.sha256(identity.encode()).hexdigest()[:16]


def _read_start_ticks(pid: int) -> int:
    """Return the start time of a process in clock ticks since boot, or -1 if it has exited."""
    try:
        fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    except OSError:
        return -1 if os.path.exists("/proc/self") else _probe_process(pid)
    return -1 if fields[0] in "ZX" else int(fields[19])  # zombie or dead


def _probe_process(pid: int) -> int:
    """Return 0 if a process of this user exists and -1 otherwise, for systems without /proc."""
    try:
        os.kill(pid, 0)
    except OSError:
        return -1
    return 0


@dataclass(frozen=True)
class Report:
    """Contents of `progress.json`. Each field is stored under its alias, if it has one."""

    progress: Progress
    curve: Curve
    """Downsampled (virtual time, score) pairs."""
    horizon: float
    """Maximum duration of the run in virtual seconds."""
    metric: str
    """Name of the target metric; see `testbed.spec.metric`."""
    owner: BatchProcess = field(metadata={"alias": "command"})
    updated_at: float = field(metadata={"alias": "written"})
    """Unix time of this report."""
    eta: float | None = field(default=None, metadata={"alias": "left"})
    """Estimated wall-clock seconds until the batch finishes; None if unknown."""


@cache
def _get_adapter() -> TypeAdapter[Report]:
    return TypeAdapter(Report)


def read_report(path: Path) -> Report | None:
    """Read a report, or return None if it is missing, corrupt, incompatible or a symbolic link."""
    try:
        if path.is_symlink():
            return None
        report = _get_adapter().validate_python(json.loads(path.read_text()))
    except OSError, ValueError:
        return None
    return report if report.metric in METRICS and report.horizon > 0 else None


def estimate_last_end(reports: Sequence[Report]) -> float:
    """Return the virtual time at which the longest of some runs should end."""
    started = [report.progress for report in reports if report.progress.time]
    return max((item.time / item.fraction for item in started if item.fraction), default=reports[0].horizon)


def find_reports(root: Path) -> Iterator[tuple[Path, Report]]:
    """Yield the directory and report of every run under `root` that has a readable report."""
    for path in find_run_dirs(root, reruns=True):
        if (report := read_report(path / FILE)) is not None:
            yield path, report


class Reporter:
    """Progress file writer for a batch of runs.

    Args:
        work: Runs and their directories.
        clock: Monotonic clock used for rate limiting.
        eta: Callback that estimates the remaining wall-clock seconds.
    """

    def __init__(
        self,
        work: Sequence[tuple[RunSpec, RunDir]],
        clock: Callable[[], float] = time.monotonic,
        eta: Callable[[], float | None] = lambda: None,
    ) -> None:
        self._work = {(run.title, run.seed): (run, run_dir) for run, run_dir in work}
        self._owner, self._clock, self._lock = BatchProcess.from_pid(os.getpid(), len(work)), clock, Lock()
        self._eta = eta
        self._curves: dict[tuple[str, int], Curve] = {}
        self._last: dict[tuple[str, int], tuple[str, float]] = {}

    def wrap(self, on_progress: Callable[[Progress], None]) -> Callable[[Progress], None]:
        """Wrap a progress callback so that each update is also written to disk."""

        def wrapper(progress: Progress) -> None:
            self.update(progress)
            on_progress(progress)

        return wrapper

    def update(self, progress: Progress) -> None:
        """Record a progress update. Thread-safe."""
        key = progress.label, progress.seed
        with self._lock:
            curve = self._curves.setdefault(key, [])
            if progress.score is not None and (not curve or progress.scored >= curve[-1][0]):
                if curve and progress.scored == curve[-1][0]:  # the final evaluation may coincide with a periodic one
                    curve.pop()
                curve.append((progress.scored, progress.score))
            if len(curve) > MAX_POINTS:
                del curve[1::2]
            state, last_write = self._last.get(key, ("", 0.0))
            if progress.state != state or self._clock() - last_write >= REPORT_INTERVAL:
                self._last[key] = progress.state, self._clock()
                self._write(progress, curve)

    def _write(self, progress: Progress, curve: Curve) -> None:
        run, run_dir = self._work[progress.label, progress.seed]
        report = Report(progress, curve, run.horizon.time, run.horizon.metric, self._owner, time.time(), self._eta())
        with suppress(OSError):  # must not abort the run; a full disk is reported elsewhere
            write_atomically(run_dir.path / FILE, json.dumps(serialise(report)))
