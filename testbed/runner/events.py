"""Callbacks for observing an experiment from a terminal, a notebook or a test."""

from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass
from pathlib import Path

lazy from testbed.record.progress import Progress
lazy from testbed.runner.reporting.comparison import DirectoryComparison
lazy from testbed.spec.run import RunSpec

type ProgressCallback = Callable[[Progress], None]
"""Callback that receives progress updates. It may be called from any thread."""


@dataclass(frozen=True)
class Batch:
    """A group of runs that are scheduled together."""

    runs: tuple[RunSpec, ...]
    """Specs of the runs, in scheduling order."""
    seconds_left: Callable[[], float | None]
    """Function that returns the estimated remaining wall-clock seconds, or None if there is no estimate yet."""


class Listener:
    """Observer of an experiment. All methods are no-ops by default; override them as needed."""

    prints_result = False
    """Whether `compared` shows the warnings, so that only those that call for a restart are logged before training."""
    shows_preview = False
    """Whether a long experiment should draw the curves of its first seed for `previewed`."""

    def running(self, batch: Batch) -> AbstractContextManager[ProgressCallback]:
        """Handle the start of a batch. Tuning trials and the main runs are separate batches.

        Args:
            batch: The runs about to start.

        Returns:
            A context manager that is exited when the batch ends. It yields a callback that receives each
                `testbed.record.progress.Progress` update, possibly from another thread.
        """
        return nullcontext(lambda progress: None)

    def previewed(self, figure: Path, results: Path) -> None:
        """Handle the curves of the first seed, while the other runs continue. This requires `shows_preview`.

        Args:
            figure: Path of the figure.
            results: Root directory of all results.
        """

    def printed(self, text: str) -> None:
        """Handle the output of user code, after a batch of main runs or of failed trials in which there was any.

        Args:
            text: The last lines and tracebacks, and the files that hold all of the output.
        """

    def compared(self, comparison: DirectoryComparison) -> None:
        """Handle a completed comparison, before its report is written.

        Args:
            comparison: Comparison of the finished runs.
        """

    def reported(self, comparison: DirectoryComparison, files: Sequence[Path]) -> None:
        """Handle a completed report.

        Args:
            comparison: Comparison of the finished runs.
            files: Paths of the files that were written.
        """
