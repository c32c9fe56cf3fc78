"""The keys `columns`, `units` and `where`, which describe how to read a trace, a matrix or a graph.

matrix: pings.csv
columns: {source: probe, target: anchor, rtt: best}     by heading or position; false ignores a quantity
units: {rtt: us}
where: {protocol: icmp}
"""

from collections.abc import Callable
from decimal import Decimal
from pathlib import Path
from typing import Annotated, Any, ClassVar

from pydantic import Field, ValidationInfo, field_validator

from testbed.spec.network.links import resolve_delay
from testbed.spec.parsing.diagnostics import (
    Issue,
    field_error,
    field_errors,
    format_expected,
    format_unknown,
    raise_issues,
)
from testbed.spec.parsing.mapping import UNIT, ColumnMapping
from testbed.spec.parsing.paths import read_relative
from testbed.spec.parsing.section import Section
from testbed.spec.parsing.units import Duration, Rate
lazy from testbed.spec.importers.tabular.columns import EXAMPLE_UNITS, convert
lazy from testbed.spec.importers.tabular.timestamps import is_date_format
lazy from testbed.spec.importers.traces.trace_times import TIME_UNITS


class ImportKeys(Section):
    """Column mapping of a measurement file. Subclasses declare the file's key last, so that it can use the others."""

    quantities: ClassVar[tuple[str, ...]] = ()
    """Valid keys of `columns` and `units`."""

    columns: Annotated[dict[str, Any], Field(examples=["{rtt: avg}"])] = Field(default_factory=dict)
    units: Annotated[dict[str, str], Field(examples=["{rtt: ms}"])] = Field(default_factory=dict)
    where: Annotated[dict[str, Any], Field(examples=["{operator: A}"])] = Field(default_factory=dict)

    @field_validator("columns")
    @classmethod
    def _check_columns(cls, columns: dict[str, Any]) -> dict[str, Any]:
        issues: list[Issue] = []
        for name, column in columns.items():
            if name not in cls.quantities:
                issues.append(((name,), _format_unknown_quantity(name, cls.quantities)))
            elif column is True or not isinstance(column, (str, int)):
                issues.append(((name,), format_expected("a heading, a position such as 2, or false", column)))
        raise_issues(issues)
        if columns.get("rtt") and columns.get("delay"):
            raise field_error('cannot be combined with "delay" (one-way); remove one.', "rtt")
        return columns

    @field_validator("units")
    @classmethod
    def _check_units(cls, units: dict[str, str]) -> dict[str, str]:
        issues: list[Issue] = []
        choices = tuple(name for name in cls.quantities if name in EXAMPLE_UNITS)
        for name, unit in units.items():
            if name not in choices:
                issues.append(((name,), _format_unknown_quantity(name, choices)))
            elif unit == UNIT:
                issues.append(((name,), f"{UNIT} is a placeholder; replace it with the unit that the file uses."))
            elif name == "time":
                if unit not in TIME_UNITS and not is_date_format(unit):
                    expected = 'a unit of time, "day first", "month first" or a format such as "%d.%m.%Y %H:%M"'
                    issues.append(((name,), format_expected(expected, unit)))
            else:
                try:
                    convert(name, Decimal(1), unit)
                except ValueError as error:
                    issues.append(((name,), str(error)))
        raise_issues(issues)
        return units

    @field_validator("where")
    @classmethod
    def _check_where(cls, where: dict[str, Any]) -> dict[str, str]:
        invalid = [key for key, value in where.items() if not isinstance(value, (str, int, float))]
        raise_issues(((key,), format_expected("a single value", where[key])) for key in invalid)
        return {key: str(value) for key, value in where.items()}


class MissingValues(Section):
    """Properties of the links for which an imported file has none."""

    default_bandwidth: Annotated[Rate | None, Field(examples=["100 Mbit/s"])] = None
    """Bandwidth of the links for which the file has none."""
    default_rtt: Annotated[Duration | None, Field(examples=["40 ms"])] = None
    """Round-trip time, which stands for half as much `default_delay`."""
    default_delay: Annotated[Duration | None, Field(examples=["20 ms"], validate_default=True)] = None
    """One-way delay of the links for which the file has none."""

    @field_validator("default_delay")
    @classmethod
    def _resolve_delay(cls, delay: float | None, info: ValidationInfo) -> float | None:
        rtt = info.data.get("default_rtt")
        if rtt is not None and delay is not None:
            raise ValueError('cannot be combined with "default_rtt" (round trip); remove one.')
        return resolve_delay(delay, rtt)


def _format_unknown_quantity(name: str, choices: tuple[str, ...]) -> str:
    if name == "latency":
        return '"latency" is ambiguous; use "rtt" (round trip) or "delay" (one-way).'
    return format_unknown(name, "a quantity of this file", choices)


def import_file[T](
    value: Any, info: ValidationInfo, load: Callable[[Path, ColumnMapping, Any], T], option: str, kind: str
) -> T:
    """Load the file `value` with the section's column mapping.

    Args:
        value: Path relative to the network file.
        info: Validation state, with the keys that precede the file's.
        load: Importer, which is called with the path, the mapping and the value of the key `option`.
        option: Name of another key of the section.
        kind: Description of the file for error messages.
    """
    if not {"columns", "units", "where", option} <= info.data.keys():
        raise field_errors([])  # the invalid key has its own message
    mapping = ColumnMapping(info.data["columns"], info.data["units"], info.data["where"])
    return read_relative(value, info.context, lambda path: load(path, mapping, info.data[option]), kind)
