"""Importer for measured step times, as used by `jitter: {trace: ./steps.csv}`.

The file has a header such as `seconds` or "Step (ms)" and one step per row. Other columns are ignored.
"""

import math
from dataclasses import replace
from pathlib import Path

from testbed.spec.importers.tabular.csv_table import read_table
from testbed.spec.parsing.encoding import file_error
from testbed.spec.parsing.units import DURATION

HEADER = '"seconds", followed by one step time per line'
MAX_STEPS = 10_000
"""Maximum trace length, limited because every run spec stores the trace."""


def read_step_trace(path: Path) -> tuple[float, ...]:
    """Return the step times in file order, normalised to a mean of 1.

    Raises:
        SpecError: For the first invalid line.
    """
    table = read_table(path)
    if not table.rows:
        raise file_error(path, None, f"file is empty; expected {HEADER}.")
    column, unit = table.find_column(DURATION, HEADER)
    table = replace(table, measured=(column,))
    times = []
    for row in table.body:
        try:
            times.append(table.parse_cell(row.cells[column], unit, DURATION))
            if not 0 < times[-1] < 1e9:
                raise ValueError(f"step time must be greater than 0 and less than 1e9 s, got {times[-1]:g} s.")
        except ValueError as error:
            raise file_error(path, row.line, str(error)) from None
    if not 2 <= len(times) <= MAX_STEPS:
        raise file_error(path, table.rows[-1].line, f"expected 2 to {MAX_STEPS:,} steps, got {len(times):,}.")
    mean = math.fsum(times) / len(times)
    return tuple(time / mean for time in times)
