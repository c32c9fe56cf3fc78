"""The progress and the findings of `testbed what-if` in a terminal."""

from collections.abc import Iterator
from contextlib import contextmanager

from rich.padding import Padding
from rich.table import Table
from rich.text import Text

from testbed.analysis.text.formatting import capitalise
from testbed.analysis.text.outcomes import format_short_speedup
from testbed.record.progress import Progress
from testbed.runner.events import Batch, ProgressCallback
from testbed.terminal.console import Block
from testbed.terminal.listener import ProgressListener
from testbed.terminal.progress import FINAL_STATES
from testbed.terminal.status_line import StatusLine
from testbed.tools.what_if.findings import AlgorithmGains, Findings
from testbed.tools.what_if.text import HEADINGS, describe_gains, format_confirmation, list_remarks


class CountingListener(ProgressListener):
    """Listener that shows the number of finished runs instead of a line for each."""

    @contextmanager
    def running(self, batch: Batch) -> Iterator[ProgressCallback]:
        finished = set()
        with StatusLine(self._console) as line:

            def update(progress: Progress) -> None:
                if progress.state in FINAL_STATES:
                    finished.add((progress.label, progress.seed))
                line.update("", f"{len(finished)} of {len(batch.runs)} runs done")

            yield update


def format_findings(findings: Findings) -> Iterator[Block]:
    """Yield the answer and the table of changes for each algorithm, and then the remarks."""
    for algorithm in findings.algorithms:
        yield describe_gains(algorithm)
        yield _build_table(algorithm)
    yield "\n".join(list_remarks(findings))


def _build_table(algorithm: AlgorithmGains) -> Table:
    table = Table(box=None, pad_edge=False)
    table.add_column(Text(f"Speedup of {algorithm.name}"), overflow="fold")
    table.add_column(Text(capitalise(algorithm.measure)), no_wrap=True)
    table.add_column("Samples/s", justify="right", no_wrap=True)
    for group, heading in HEADINGS.items():
        gains = algorithm.select(group)
        if gains:
            table.add_row(Text(heading, style="bold"))
        for gain in gains:
            name = Padding.indent(Text(capitalise(gain.change)), 2)
            table.add_row(name, Text(format_confirmation(gain) or "-"), Text(format_short_speedup(gain.throughput)))
    return table
