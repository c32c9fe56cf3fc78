"""Listeners that print the progress and results of an experiment."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING

from rich.console import Console, Group
from rich.table import Table

from testbed.runner.comparison import OneExperiment, WholeSweep
from testbed.runner.events import Batch, Listener, Show
from testbed.spec.engines import ENGINES
from testbed.spec.metric import METRICS
from testbed.terminal.console import out, say, say_whole, show
from testbed.terminal.progress import LiveView

if TYPE_CHECKING:
    from testbed.runner.comparison import Comparison


def view_of(batch: Batch, console: Console) -> LiveView:
    """Create the progress display for a batch of runs."""
    horizon, first = max(run.horizon.time for run in batch.runs), batch.runs[0]
    metric, real_time = METRICS[first.horizon.metric], ENGINES[first.engine].real_time
    return LiveView(horizon, len(batch.runs), console, metric=metric, real_time=real_time, eta=batch.seconds_left)


def table_of(comparison: Comparison) -> Table:
    """Build the result table, with one row per algorithm or per combination of a sweep."""
    if isinstance(comparison, WholeSweep):
        from testbed.terminal.sweep_table import sweep_table

        return sweep_table(comparison.swept)
    from testbed.terminal.comparison_table import table

    return table(comparison.summary)


def format_tables(comparison: Comparison) -> Group:
    """Return the result table, followed by the score table of any decentralised methods."""
    from testbed.terminal.comparison_table import score_table

    scores = score_table(comparison.summary) if isinstance(comparison, OneExperiment) else None
    return Group(table_of(comparison), *filter(None, [scores]))


class RunsInTerminal(Listener):
    """Listener that displays the progress of runs."""

    def __init__(self, console: Console = out) -> None:
        self._console = console

    @contextmanager
    def running(self, batch: Batch) -> Iterator[Show]:
        with view_of(batch, self._console) as view:
            yield view.update


class Terminal(RunsInTerminal):
    """Listener that also prints the results and the paths of the output files."""

    def compared(self, comparison: Comparison) -> None:
        show(format_tables(comparison))
        say(comparison.answer)
        if isinstance(comparison, OneExperiment) and comparison.reason:
            say(comparison.reason)

    def reported(self, comparison: Comparison, files: Sequence[Path]) -> None:
        for file in files:
            say_whole(str(file))
        if isinstance(comparison, WholeSweep):
            say_whole(f"report on a single combination: testbed report {comparison.folder}/...")
