"""Finished runs of an experiment, as pandas frames, and as an answer, a table and a figure."""

from __future__ import annotations

import html
from collections.abc import Callable
from functools import cached_property
from io import BytesIO
from operator import attrgetter
from typing import TYPE_CHECKING

import pandas as pd

from testbed.analysis.measures.energy import energy_frame
from testbed.analysis.measures.sweep import axis_column
from testbed.record.results import Results as Records
from testbed.terminal.console import as_text
from testbed.terminal.listener import format_tables

if TYPE_CHECKING:
    from matplotlib.figure import Figure

    from testbed.runner.comparison import Comparison


class Results:
    """What the runs of an experiment have recorded, and the comparison of its algorithms.

    Tables are pandas frames whose first columns are `algorithm` and `seed`; with a matrix, its axes come before them.
    In Jupyter the last line of a cell shows the answer, the comparison and its figure.
    """

    def __init__(self, comparison: Comparison) -> None:
        """Made by `testbed.run` and `testbed.load`."""
        self.folder = comparison.folder
        """The folder of these results, with `report.html`."""
        self._parts, self._comparison = comparison.parts, comparison

    def _frame(self, name: str) -> pd.DataFrame:
        return self._joined(attrgetter(name))

    def _joined(self, table: Callable[[Records], pd.DataFrame]) -> pd.DataFrame:
        """One table of all parts, with the values of the matrix in columns of their own."""
        frames: list[pd.DataFrame] = []
        for values, records in self._parts:
            frame = table(records)
            axes = {axis_column(axis, frame.columns): value for axis, value in values.items()}
            frames.append(pd.DataFrame(axes, index=frame.index).join(frame) if axes else frame)
        return pd.concat([frame for frame in frames if len(frame)] or frames[:1], ignore_index=True)

    @cached_property
    def runs(self) -> pd.DataFrame:
        """A row for each run: state, reason (why it is not done), degraded (what was wrong with one that is), path."""
        return self._frame("runs")

    @cached_property
    def metrics(self) -> pd.DataFrame:
        """Evaluated models: time in virtual seconds, node, version, samples, loss, accuracy."""
        return self._frame("metrics")

    @cached_property
    def summary(self) -> pd.DataFrame:
        """A row for each algorithm: seconds to the target with their interval, how many runs got there, final score.

        Also joules to the target, where the experiment's file says what devices use.
        """
        return self._comparison.swept.frame()

    @cached_property
    def by_worker(self) -> pd.DataFrame:
        """The same models evaluated on each worker's own distribution: time, node, worker, loss, accuracy."""
        return self._frame("by_worker")

    @cached_property
    def spans(self) -> pd.DataFrame:
        """What nodes did: node, phase (compute, send, recv), peer, start and end in virtual seconds, bytes."""
        return self._frame("spans")

    @cached_property
    def messages(self) -> pd.DataFrame:
        """Every message: source, target, tag, version, bytes, sent, arrived (missing if it never did)."""
        return self._frame("messages")

    @cached_property
    def links(self) -> pd.DataFrame:
        """Every port over time: bytes, packets and drops so far, queue in bytes, utilisation."""
        return self._frame("links")

    @cached_property
    def connections(self) -> pd.DataFrame:
        """What TCP sent between each two nodes in the whole run: bytes, retransmitted bytes, segments."""
        return self._frame("connections")

    @cached_property
    def changes(self) -> pd.DataFrame:
        """Changes of links during a run: time, port, rate, delay, queue, loss, jitter, discipline."""
        return self._frame("changes")

    @cached_property
    def classes(self) -> pd.DataFrame:
        """The training data that each worker holds: node, label, samples."""
        return self._frame("classes")

    @cached_property
    def notes(self) -> pd.DataFrame:
        """Values recorded by the algorithms themselves: time, node, name, peer, value."""
        return self._frame("notes")

    @cached_property
    def energy(self) -> pd.DataFrame:
        """What each device did and used in a whole run: seconds computing and waiting, bytes sent and received, joules.

        Without rows unless the experiment's file says what devices use.
        """
        return self._joined(energy_frame)

    @property
    def records(self) -> Records:
        """All tables of a single experiment, for the functions in `testbed.analysis`."""
        if len(self._parts) > 1:
            one = self.folder / self._parts[0][1].experiment.rpartition("/")[2]
            raise ValueError(f"a matrix has several experiments; load the folder of one, like {one}")
        return self._parts[0][1]

    @property
    def answer(self) -> str:
        """Which algorithm reaches the target first, by how much, and how sure that is."""
        return self._comparison.answer

    @property
    def figure(self) -> Figure:
        """The figure of the comparison."""
        return self._comparison.figure()

    def __str__(self) -> str:
        return f"{as_text(format_tables(self._comparison))}\n{self.answer}"

    __repr__ = __str__

    def _repr_html_(self) -> str:
        from base64 import b64encode

        picture = BytesIO()
        self.figure.savefig(picture, format="png", dpi=110)
        source = b64encode(picture.getvalue()).decode()
        return (
            f"<p><strong>{html.escape(self.answer)}</strong></p>"
            f'<pre style="line-height: 1.2">{html.escape(as_text(format_tables(self._comparison)))}</pre>'
            f'<img alt="{html.escape(self.answer)}" src="data:image/png;base64,{source}">'
        )
