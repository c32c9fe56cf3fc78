"""Listeners that print the progress and results of an experiment."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from rich.console import Console, Group
from rich.table import Table

from testbed.runner.comparison import Comparison, ExperimentComparison, SweepComparison
from testbed.runner.events import Batch, Listener, ProgressCallback
from testbed.spec.engines import ENGINES
from testbed.spec.metric import METRICS
from testbed.terminal.console import CONSOLE, echo, echo_unwrapped, show
from testbed.terminal.progress import LiveView


def create_view(batch: Batch, console: Console) -> LiveView:
    """Create the progress display for a batch of runs."""
    horizons, first = {run.title: run.horizon.time for run in batch.runs}, batch.runs[0]
    metric, real_time = METRICS[first.horizon.metric], ENGINES[first.engine].real_time
    return LiveView(
        first.horizon.time, len(batch.runs), console,
        metric=metric, real_time=real_time, eta=batch.seconds_left, horizons=horizons,
    )  # fmt: skip


def build_result_table(comparison: Comparison) -> Table:
    """Build the result table, with one row per algorithm or per configuration of a sweep."""
    if isinstance(comparison, SweepComparison):
        from testbed.terminal.sweep_table import build_sweep_table

        return build_sweep_table(comparison.sweep)
    from testbed.terminal.comparison_table import build_comparison_table

    return build_comparison_table(comparison.summary)


def format_tables(comparison: Comparison) -> Group:
    """Return the result table, followed by the tables on decentralised methods and outages if they apply."""
    from testbed.terminal.comparison_table import build_outage_table, build_score_table

    if isinstance(comparison, SweepComparison):
        return Group(build_result_table(comparison))
    details = build_score_table(comparison.summary), build_outage_table(comparison.summary)
    return Group(build_result_table(comparison), *filter(None, details))


class ProgressListener(Listener):
    """Listener that displays the progress of runs."""

    def __init__(self, console: Console = CONSOLE) -> None:
        self._console = console

    @contextmanager
    def running(self, batch: Batch) -> Iterator[ProgressCallback]:
        with create_view(batch, self._console) as view:
            yield view.update


class TerminalListener(ProgressListener):
    """Listener that also prints the results and the paths of the output files."""

    def compared(self, comparison: Comparison) -> None:
        show(format_tables(comparison))
        echo(comparison.headline)
        if isinstance(comparison, ExperimentComparison) and comparison.explanation:
            echo(comparison.explanation)

    def reported(self, comparison: Comparison, files: Sequence[Path]) -> None:
        for file in files:
            echo_unwrapped(str(file))
        if isinstance(comparison, SweepComparison):
            echo_unwrapped(f"report on a single configuration: testbed report {comparison.path}/...")
