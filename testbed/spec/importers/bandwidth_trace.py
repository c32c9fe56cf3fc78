"""Importer for bandwidth traces in CSV or Mahimahi format (see `testbed.spec.importers.mahimahi`).

time_s,mbit_per_s       or "Time (s),Throughput (Mbit/s)", or other units
1700000000,20           times are relative to the first row
1700000003,0            an outage
1700000004,3.2          by default, the last interval is as long as the previous one
1700000009,             an optional final row without a bandwidth marks the end
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from decimal import Decimal
from pathlib import Path

from testbed.spec.importers.mahimahi import read_mahimahi
from testbed.spec.parsing.csv_table import Table, read_table
from testbed.spec.parsing.diagnostics import value_error
from testbed.spec.parsing.encoding import file_error
from testbed.spec.parsing.locale_numbers import is_number
from testbed.spec.parsing.units import DURATION, RATE, parse_quantity

MIN_DURATION = 1e-3
"""Minimum trace duration in seconds. Traces loop, so a shorter one would flood the run with link changes."""
HEADER = '"time_s,mbit_per_s"'
_TIMESTAMP_RANGES = {1.0: (1e11, 1e14, "time_ms"), 1e-3: (1e9, 4e9, "time_s")}
"""Ranges for detecting Unix timestamps in the wrong unit: seconds per column unit -> (min, max, correct heading).

Unix timestamps in this century range from 1e9 to 4e9 seconds.
"""

Steps = tuple[tuple[float, float], ...]
"""Pairs of start time in seconds and bandwidth in bit/s (0 for an outage). The last pair marks the end."""


def read_trace(path: Path) -> Steps:
    """Read a bandwidth trace, shifted to start at 0 s.

    Raises:
        SpecError: For the first invalid line.
    """
    table = read_table(path)
    if not table.rows:
        raise file_error(path, None, f"file is empty; expected a header such as {HEADER}.")
    first = table.rows[0].cells
    if len(first) == 1 and is_number(first[0]) and "," not in first[0]:  # "0,12" is a CSV row with no header
        return read_mahimahi(table)
    return _read_rates(table)


def _read_rates(table: Table) -> Steps:
    """Parse a table of (start time, bandwidth) rows in chronological order."""
    (time_col, time_unit), (rate_col, rate_unit) = table.find_column(DURATION, HEADER), table.find_column(RATE, HEADER)
    times: list[Decimal] = []
    rates: list[float] = []
    for row in table.body:
        time, rate = row.cells[time_col], row.cells[rate_col]
        try:
            times.append(_parse_time(table, time, time_unit, times))
            if rate or row is not table.body[-1]:
                rates.append(_parse_rate(table, rate, rate_unit))
        except ValueError as error:
            raise file_error(table.path, row.line, str(error)) from None
    if len(times) == len(rates) > 1:
        times.append(times[-1] + times[-1] - times[-2])
    seconds = [parse_quantity(f"{time - times[0]} {time_unit}", DURATION) for time in times]
    if problem := _check_trace(seconds, rates):
        raise file_error(table.path, table.rows[-1].line, f"invalid trace: {problem}.")
    return tuple(zip(seconds, [*rates, 0.0], strict=True))


def _parse_time(table: Table, cell: str, unit: str, previous: Sequence[Decimal]) -> Decimal:
    """Parse a timestamp in the column's unit and check that timestamps are strictly increasing."""
    time, cell_unit = table.split_unit(cell, unit)
    if cell_unit != unit:
        raise value_error(f"a time in the column's unit ({unit})", cell)
    if previous and time <= previous[-1]:
        raise ValueError(f"times must be strictly increasing, got {cell} after {previous[-1]}.")
    low, high, heading = _TIMESTAMP_RANGES.get(parse_quantity(f"1 {unit}", DURATION), (math.inf, math.inf, ""))
    if low < time < high:
        raise ValueError(f'{cell} looks like a Unix timestamp, but not in {unit}; use "{heading}" or start at 0.')
    return time


def _parse_rate(table: Table, cell: str, unit: str) -> float:
    """Parse a bandwidth in bit/s, allowing 0 for an outage."""
    if not cell:
        raise ValueError("missing bandwidth; use 0 for an outage.")
    number, unit = table.split_unit(cell, unit)
    return parse_quantity(f"{number} {unit}", RATE) if number else 0.0


def _check_trace(seconds: Sequence[float], rates: Sequence[float]) -> str:
    """Return an error message if the parsed rows do not form a valid trace, or an empty string."""
    if len(seconds) < 2:
        return "at least two rows are required; the last may omit the bandwidth to mark the end"
    if not any(rates):
        return "the bandwidth is always 0; for a permanent outage, use an event with cut: true"
    return "" if seconds[-1] >= MIN_DURATION else f"the duration must be at least {MIN_DURATION:g} s"
