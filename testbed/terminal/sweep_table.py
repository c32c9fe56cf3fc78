"""The comparison over all combinations of a matrix, as a table."""

from __future__ import annotations

from typing import Literal

from rich.box import SIMPLE_HEAD
from rich.table import Table
from rich.text import Text

from testbed.analysis.measures.link_speed import SHARES
from testbed.analysis.measures.sweep import Swept, winner
from testbed.analysis.text.headline import NOTHING, seconds, three_digits
from testbed.analysis.text.leaders import first_in_words, lead_in_words
from testbed.analysis.text.link_speed import FORMULA, MEASURED, needed_speeds, speed_notes

NARROW = 80
"""columns of a usual terminal."""


def sweep_table(swept: Swept) -> Table:
    """Return a row for each combination and a column for each algorithm; a clear winner is bold."""
    if swept.speeds:
        return _speeds_table(swept)
    goal = swept.goal
    whole = Table(
        title=Text(f"{swept.name}: time to {goal}"), caption=Text(" ".join(_notes(swept))),
        caption_justify="left", box=SIMPLE_HEAD, padding=(0, 1, 0, 0), pad_edge=False,
    )  # fmt: skip
    for axis in swept.axes:
        whole.add_column(Text(axis), overflow="fold")
    if swept.crowded:
        for heading in ("first", "time", ""):
            whole.add_column(Text(heading), overflow="fold")
        for values, summary in swept.parts:
            time = seconds(summary.algorithms[0].time.middle, summary.algorithms[0].limit)
            whole.add_row(*map(Text, [*values.values(), first_in_words(summary), time, lead_in_words(summary)]))
        return whole
    for label in swept.algorithms:
        whole.add_column(Text(label), justify="right", overflow="fold")
    for values, summary in swept.parts:
        times = {one.algorithm: seconds(one.time.middle, one.limit) for one in summary.algorithms}
        first = winner(summary)
        paces = {one.algorithm: f"\n{three_digits(one.epoch.middle)} s" for one in summary.algorithms if one.epoch}
        cells = [
            Text.assemble(
                (times.get(label, NOTHING), "bold" if label == first else ""), (paces.get(label, ""), "not bold dim")
            )
            for label in swept.algorithms
        ]
        whole.add_row(*map(Text, values.values()), *cells)
    return whole


def _speeds_table(swept: Swept) -> Table:
    """Return the speeds that links need, with those of the formula first for each algorithm."""
    headings, *rows = needed_speeds(swept.speeds)
    whole = Table(
        title=Text(f"{swept.name}: slowest links on which workers compute for that share of their time"),
        caption=Text(" ".join([*speed_notes(swept.speeds), *_list_caveats(swept)])),
        caption_justify="left", box=SIMPLE_HEAD, padding=(0, 1, 0, 0), pad_edge=False,
    )  # fmt: skip
    crowded = sum(1 + max(map(len, cells)) for cells in zip(headings, *rows, strict=True)) > NARROW
    for number, heading in enumerate(headings):
        where = 0 < number < len(headings) - len(SHARES)
        justify: Literal["left", "right"] = "left" if where or not number else "right"
        whole.add_column(
            Text(heading), justify=justify, overflow="fold", no_wrap=not (where or crowded),
            min_width=len(MEASURED if where else FORMULA),
        )  # fmt: skip
    for row in rows:
        whole.add_row(*map(Text, row), style="dim" if FORMULA in row else "")
    return whole


def _notes(swept: Swept) -> list[str]:
    """Return the notes below the table."""
    epochs = not swept.crowded and any(one.epoch for _, summary in swept.parts for one in summary.algorithms)
    return ["Below each: time per epoch."] * epochs + _list_caveats(swept)


def _list_caveats(swept: Swept) -> list[str]:
    return [f"{line}." for line in (swept.truth, *swept.caveats) if line]
