"""The result table of a sweep."""

from __future__ import annotations

from typing import Literal

from rich.box import SIMPLE_HEAD
from rich.table import Table
from rich.text import Text

from testbed.analysis.measures.link_speed import SHARES
from testbed.analysis.measures.sweep import Swept, winner
from testbed.analysis.text.headline import NOTHING, seconds, three_digits
from testbed.analysis.text.link_speed import FORMULA, MEASURED, needed_speeds, speed_notes
from testbed.analysis.text.sweep import first_in_words, lead_in_words

NARROW = 80
"""Table width in columns above which cells may wrap."""


def sweep_table(sweep: Swept) -> Table:
    """Build a table with one row per combination and one column per algorithm. Clear winners are bold."""
    if sweep.speeds:
        return _build_bandwidth_table(sweep)
    table = Table(
        title=Text(f"{sweep.name}: time to {sweep.goal}"), caption=Text(" ".join(_list_notes(sweep))),
        caption_justify="left", box=SIMPLE_HEAD, padding=(0, 1, 0, 0), pad_edge=False,
    )  # fmt: skip
    for axis in sweep.axes:
        table.add_column(Text(axis), overflow="fold")
    if sweep.crowded:
        for heading in ("fastest", "time", ""):
            table.add_column(Text(heading), overflow="fold")
        for values, summary in sweep.parts:
            time = seconds(summary.algorithms[0].time.middle, summary.algorithms[0].limit)
            table.add_row(*map(Text, [*values.values(), first_in_words(summary), time, lead_in_words(summary)]))
        return table
    for label in sweep.algorithms:
        table.add_column(Text(label), justify="right", overflow="fold")
    for values, summary in sweep.parts:
        times = {row.algorithm: seconds(row.time.middle, row.limit) for row in summary.algorithms}
        fastest = winner(summary)
        epochs = {row.algorithm: f"\n{three_digits(row.epoch.middle)} s" for row in summary.algorithms if row.epoch}
        cells = [
            Text.assemble(
                (times.get(label, NOTHING), "bold" if label == fastest else ""), (epochs.get(label, ""), "not bold dim")
            )
            for label in sweep.algorithms
        ]
        table.add_row(*map(Text, values.values()), *cells)
    return table


def _build_bandwidth_table(sweep: Swept) -> Table:
    """Build the table of required bandwidths, predicted and measured."""
    headings, *rows = needed_speeds(sweep.speeds)
    table = Table(
        title=Text(f"{sweep.name}: bandwidth required for each compute utilisation"),
        caption=Text(" ".join([*speed_notes(sweep.speeds), *_list_caveats(sweep)])),
        caption_justify="left", box=SIMPLE_HEAD, padding=(0, 1, 0, 0), pad_edge=False,
    )  # fmt: skip
    too_wide = sum(1 + max(map(len, cells)) for cells in zip(headings, *rows, strict=True)) > NARROW
    for index, heading in enumerate(headings):
        is_axis = 0 < index < len(headings) - len(SHARES)
        justify: Literal["left", "right"] = "left" if is_axis or not index else "right"
        table.add_column(
            Text(heading), justify=justify, overflow="fold", no_wrap=not (is_axis or too_wide),
            min_width=len(MEASURED if is_axis else FORMULA),
        )  # fmt: skip
    for row in rows:
        table.add_row(*map(Text, row), style="dim" if FORMULA in row else "")
    return table


def _list_notes(sweep: Swept) -> list[str]:
    """Return the notes below the table."""
    epochs = not sweep.crowded and any(row.epoch for _, summary in sweep.parts for row in summary.algorithms)
    return ["Second line: time per epoch."] * epochs + _list_caveats(sweep)


def _list_caveats(sweep: Swept) -> list[str]:
    return [f"{line}." for line in (sweep.truth, *sweep.caveats) if line]
