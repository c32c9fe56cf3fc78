"""The times of the same runs on two engines, as a table."""

from __future__ import annotations

from rich.box import SIMPLE_HEAD
from rich.table import Table
from rich.text import Text

from testbed.analysis.measures.sim_caveats import signed
from testbed.record.calibration import Calibration, Compared

TOLERANCE = 0.10
"""share of the emulated time; with a larger error, times of a simulated curve should not be trusted."""


def calibration_table(calibration: Calibration) -> Table:
    """Return every time on both engines; errors above the tolerance are highlighted."""
    whole = Table(
        title=Text(f"{calibration.experiment}: the sim engine against the virtual one, seed {calibration.seed}"),
        caption=Text(
            "A worker's time: the end of its last step that it took on both engines. A probe's: the arrival of "
            "the sender's last message."
        ),
        caption_justify="left", box=SIMPLE_HEAD, padding=(0, 1, 0, 0),
    )  # fmt: skip
    for heading in ("", "what"):
        whole.add_column(Text(heading))
    for heading in ("sim", "virtual", "error"):
        whole.add_column(Text(heading), justify="right", no_wrap=True)
    last = ""
    for row in calibration.rows:
        if last not in ("", row.label):
            whole.add_section()
        whole.add_row(*_cells(row, calibration.goal, first=row.label != last))
        last = row.label
    return whole


def _cells(row: Compared, goal: str, *, first: bool) -> list[Text]:
    if row.kind == "target":
        what = f"time to {goal}"
    else:
        each = "step" if row.kind == "worker" else "message"
        what = f"{row.who}: {row.count} {each}{'s' if row.count != 1 else ''}"
    times = ["never" if time is None else f"{time:.2f} s" for time in (row.sim, row.virtual)]
    return [Text(row.label if first else "", style="bold"), Text(what), *map(Text, times), _error(row)]


def _error(row: Compared) -> Text:
    if row.error is None:
        return Text("-" if row.sim == row.virtual else "!", style="" if row.sim == row.virtual else "bold red")
    return Text(signed(row.error), style="bold red" if abs(row.error) > TOLERANCE else "")
