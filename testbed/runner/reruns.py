"""Reruns of finished runs, which are written to a separate directory and swapped in on success."""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from pathlib import Path

from testbed.engines.host.signals import defer_signals
from testbed.errors import convert_write_errors
from testbed.record.progress import Progress
from testbed.record.run_dir import RunDir, find_run_dirs, lock_experiment
from testbed.record.superseded import SUPERSEDED, get_current_path, get_rerun_path, is_rerun, swap_in
from testbed.runner.events import ProgressCallback
from testbed.spec.run import RunSpec

log = logging.getLogger(__name__)


class RerunManager:
    """Manager that redirects reruns to staging directories to protect existing results.

    Args:
        work: (run, final directory) pairs.
        has_result: Tests whether a directory has a usable result, which a failed rerun must not replace.

    Attributes:
        work: (run, output directory) pairs to pass to the engine.
    """

    def __init__(self, work: Sequence[tuple[RunSpec, RunDir]], has_result: Callable[[RunDir], bool]) -> None:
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
                run_dir = self._pending[run.title, run.seed] = rerun
            self.work.append((run, run_dir))

    def wrap(self, on_progress: ProgressCallback) -> ProgressCallback:
        """Wrap a progress callback so that each successful rerun is moved into place immediately."""

        def wrapper(progress: Progress) -> None:
            if progress.state in ("done", "failed"):
                self._swap((progress.label, progress.seed))
            on_progress(progress)

        return wrapper

    def _swap(self, key: tuple[str, int]) -> None:
        if key in self._pending and self._has_result(self._pending[key]):
            try:
                with defer_signals():
                    swap_in(self._pending[key].path)
                    del self._pending[key]
                    self._num_swapped += 1
            except OSError as error:
                log.warning("%s cannot be moved into place: %s", self._pending[key].path, error)

    def finish(self) -> int:
        """Log replaced runs and failed reruns, and return the number of runs that produced no result."""
        if self._num_swapped:
            runs = "the replaced run" if self._num_swapped == 1 else f"the {self._num_swapped} replaced runs"
            log.info("kept %s in <algorithm>/%s; to delete: testbed clean --superseded", runs, SUPERSEDED)
        for rerun in self._pending.values():
            if not rerun.done:
                current = get_current_path(rerun.path)
                log.warning("%s still holds the previous run, as its rerun failed; see %s/FAILED", current, rerun.path)
        return sum(key in self._pending or not self._has_result(run_dir) for key, run_dir in self._final_dirs.items())


def complete_swaps(root: Path) -> None:
    """Swap in the finished reruns that a killed command has left in an experiment's directory.

    Raises:
        UserError: If a swap is pending and the directory is locked or not writable.
    """

    def find_finished() -> list[Path]:
        return [path for path in find_run_dirs(root, reruns=True) if is_rerun(path) and RunDir(path).is_intact]

    if find_finished():
        with lock_experiment(root), convert_write_errors(), defer_signals():
            for path in find_finished():
                swap_in(path)
