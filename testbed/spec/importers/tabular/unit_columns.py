"""Columns that hold the unit of another column in each row, as in `bandwidth,unit`."""

from collections.abc import Mapping, Sequence

from testbed.spec.importers.tabular.csv_table import Row
from testbed.spec.importers.tabular.headings import DELAYS, LATENCY, RATES, Column, is_rate_unit
from testbed.spec.parsing.unit_aliases import normalise_unit
from testbed.spec.parsing.units import DURATION, SIZE

_UNIT_WORDS = {"unit", "units", "uom"}
_DELAYS = (*DELAYS, LATENCY, "jitter")
_TIMES = ("time", "duration")


def find_unit_columns(
    columns: Sequence[Column], rows: Sequence[Row], quantities: Mapping[Column, str]
) -> dict[Column, Column]:
    """Map each column of measurements without a unit in its heading to the column of its units, if it has one.

    Args:
        columns: All columns of the table.
        rows: Its data rows.
        quantities: Quantity of each column of measurements.
    """
    own: dict[Column, Column] = {}
    shared: dict[Column, Column] = {}
    for units in columns:
        if units in quantities:
            continue
        kinds = _list_quantities(units, rows)
        candidates = [column for column, quantity in quantities.items() if quantity in kinds]
        words = set(units.name.split()) - _UNIT_WORDS
        owners = [column for column in candidates if words and words <= set(column.name.split())]
        if not owners:
            owners = [column for column in candidates if column.index == units.index - 1]
            # One column may serve both directions, but the unit of a time axis says nothing about a delay.
            is_general = not words or Column(0, " ".join(sorted(words))).quantity in ("bandwidth", LATENCY)
            if is_general and not any(column.unit or quantities[column] in _TIMES for column in owners):
                shared |= {c: units for c in candidates if c not in shared and quantities[c] not in _TIMES}
        own |= dict.fromkeys(owners, units)
    return {column: units for column, units in (shared | own).items() if not column.unit}


def _list_quantities(column: Column, rows: Sequence[Row]) -> tuple[str, ...]:
    """Return the quantities whose units a column holds."""
    cells = {row.cells[column.index] for row in rows}
    units = {normalise_unit(cell) for cell in cells if cell[:1].isalpha()}
    if any(map(is_rate_unit, units)):
        return RATES
    if not _UNIT_WORDS & set(column.name.split()):  # "s" or "B" may be a name
        return ()
    if units & DURATION.units.keys():
        return (*_DELAYS, *_TIMES)
    if any(unit.lower().endswith(("bit", "bps")) for unit in units):  # as in tc, or ambiguous
        return RATES
    return ("bytes",) if units & SIZE.units.keys() else ()
