"""Rates over time from a file: a table of times and rates, or a mahimahi trace (`testbed.spec.importers.mahimahi`).

time_s,mbit_per_s       or "Time (s),Throughput (Mbit/s)", or other units
1700000000,20           times are relative to the first row
1700000003,0            an outage
1700000004,3.2          the last rate lasts as long as the one before it,
1700000009,             unless a last row without a rate says when the trace ends
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from decimal import Decimal
from pathlib import Path

from testbed.spec.importers.mahimahi import read_mahimahi
from testbed.spec.parsing.csv_table import Table, read_table
from testbed.spec.parsing.diagnostics import shown
from testbed.spec.parsing.encoding import refused
from testbed.spec.parsing.locale_numbers import is_number
from testbed.spec.parsing.units import DURATION, RATE, parse

SHORTEST = 1e-3
"""seconds; a trace repeats when it ends, and a run would spend all its time on a shorter one."""
HEADER = '"time_s,mbit_per_s"'
_UNIX = {1.0: (1e11, 1e14, "time_ms"), 1e-3: (1e9, 4e9, "time_s")}
"""By the seconds in a column's unit: the range of numbers that are Unix times in another one, and the right heading.

Unix times of this century are 1e9 to 4e9 seconds.
"""

Steps = tuple[tuple[float, float], ...]
"""Seconds and the bit/s from then on, 0 in an outage; the last step is the end of the trace."""


def read_trace(path: Path) -> Steps:
    """The steps of a trace, the first at 0 s; SpecError names the first faulty line."""
    table = read_table(path)
    if not table.rows:
        raise refused(path, None, f"has no rows; start with a header like {HEADER}.")
    first = table.rows[0].cells
    if len(first) == 1 and is_number(first[0]) and "," not in first[0]:  # "0,12" is a row of a table without a header
        return read_mahimahi(table)
    return _read_rates(table)


def _read_rates(table: Table) -> Steps:
    """Times in ascending order, each with the rate from then on."""
    (time_at, time_unit), (rate_at, rate_unit) = table.column(DURATION, HEADER), table.column(RATE, HEADER)
    times: list[Decimal] = []
    rates: list[float] = []
    for row in table.body:
        time, rate = row.cells[time_at], row.cells[rate_at]
        try:
            times.append(_time(table, time, time_unit, times))
            if rate or row is not table.body[-1]:
                rates.append(_rate(table, rate, rate_unit))
        except ValueError as error:
            raise refused(table.path, row.line, str(error)) from None
    if len(times) == len(rates) > 1:
        times.append(times[-1] + times[-1] - times[-2])
    seconds = [parse(f"{time - times[0]} {time_unit}", DURATION) for time in times]
    if fault := _trace_fault(seconds, rates):
        raise refused(table.path, table.rows[-1].line, f"is the last line; {fault}.")
    return tuple(zip(seconds, [*rates, 0.0], strict=True))


def _time(table: Table, cell: str, unit: str, before: Sequence[Decimal]) -> Decimal:
    """The time in the column's unit; ValueError if it cannot follow those before it."""
    time, own = table.with_unit(cell, unit)
    if own != unit:
        raise ValueError(f"{shown(cell)} is not in {unit}, as its column is; write all times in one unit.")
    if before and time <= before[-1]:
        raise ValueError(f"{cell} is not later than the time before it; sort the rows by time, with one row for each.")
    least, most, head = _UNIX.get(parse(f"1 {unit}", DURATION), (math.inf, math.inf, ""))
    if least < time < most:
        raise ValueError(f'{cell} is a Unix time, but not in {unit}; name the column "{head}", or count from 0.')
    return time


def _rate(table: Table, cell: str, unit: str) -> float:
    """The rate in bit/s, 0 for an outage."""
    if not cell:
        raise ValueError("has a time without a rate; write 0 for an outage.")
    number, unit = table.with_unit(cell, unit)
    return parse(f"{number} {unit}", RATE) if number else 0.0


def _trace_fault(seconds: Sequence[float], rates: Sequence[float]) -> str:
    """Why rows that are correct by themselves do not make a trace; empty if they do."""
    if len(seconds) < 2:
        return "a trace needs two times or more, the last one without a rate if it only marks the end"
    if not any(rates):
        return "no rate is above 0; for a link that is always down, write an event with cut: true"
    return "" if seconds[-1] >= SHORTEST else f"a trace must last {SHORTEST:g} s or more"
