"""Table comparing simulated and emulated times."""

from rich.box import SIMPLE_HEAD
from rich.table import Table
from rich.text import Text

from testbed.analysis.text.formatting import format_signed_percent
from testbed.record.annotations.calibration import Calibration, EventTiming

TOLERANCE = 0.10
"""Relative timing error above which simulated times are considered unreliable."""


def build_calibration_table(calibration: Calibration) -> Table:
    """Build a table of the times on both engines, highlighting errors above `TOLERANCE`."""
    table = Table(
        title=Text(f"{calibration.experiment}: sim vs virtual engine, seed {calibration.seed}"),
        caption=Text("Workers: end of the last step completed on both engines. Probes: arrival of the last message."),
        caption_justify="left", box=SIMPLE_HEAD, padding=(0, 1, 0, 0),
    )  # fmt: skip
    for heading in ("", "measurement"):
        table.add_column(Text(heading))
    for heading in ("sim", "virtual", "error"):
        table.add_column(Text(heading), justify="right", no_wrap=True)
    previous = ""
    for row in calibration.rows:
        if previous not in ("", row.label):
            table.add_section()
        table.add_row(*_format_row(row, calibration.target_label, first=row.label != previous))
        previous = row.label
    return table


def _format_row(row: EventTiming, goal: str, *, first: bool) -> list[Text]:
    if row.kind == "target":
        description = f"time to {goal}"
    else:
        unit = "step" if row.kind == "worker" else "message"
        description = f"{row.node}: {row.count} {unit}{'s' if row.count != 1 else ''}"
    times = ["never" if time is None else f"{time:.2f} s" for time in (row.sim, row.virtual)]
    return [Text(row.label if first else "", style="bold"), Text(description), *map(Text, times), _format_error(row)]


def _format_error(row: EventTiming) -> Text:
    if not row.is_comparable:
        return Text("-" if row.sim is None else "too short")
    if row.error is None:
        return Text("!", style="bold red")
    return Text(format_signed_percent(row.error), style="bold red" if abs(row.error) > TOLERANCE else "")
