"""Measured step times from a file, for `jitter: {trace: ./steps.csv}`: a header `seconds`, then one step per line.

The header may name another unit, like "Step (ms)", and the table may have other columns.
"""

from __future__ import annotations

import math
from pathlib import Path

from testbed.spec.parsing.csv_table import read_table
from testbed.spec.parsing.encoding import refused
from testbed.spec.parsing.units import DURATION

HEADER = '"seconds", then the time of one step per line'
MOST = 10_000
"""steps; each run stores them."""


def read_step_trace(path: Path) -> tuple[float, ...]:
    """Each step's time relative to the mean, in file order; SpecError names the faulty line."""
    table = read_table(path)
    if not table.rows:
        raise refused(path, None, f"has no rows; write {HEADER}.")
    place, unit = table.column(DURATION, HEADER)
    times = []
    for row in table.body:
        try:
            times.append(table.quantity(row.cells[place], unit, DURATION))
        except ValueError as error:
            raise refused(path, row.line, str(error)) from None
        if not 0 < times[-1] < 1e9:
            fault = f"{times[-1]:g} s is not the time of a step; it must be more than 0 and less than 1e9."
            raise refused(path, row.line, fault)
    if not 2 <= len(times) <= MOST:
        fault = f"is the last line; a trace must have 2 to {MOST:,} steps, not {len(times):,}"
        raise refused(path, table.rows[-1].line, f"{fault}.")
    mean = math.fsum(times) / len(times)
    return tuple(time / mean for time in times)
