"""Parsing of a column of dates and times of day, in the notations that loggers and spreadsheets use."""

import re
import warnings
from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from decimal import Decimal

lazy import pandas as pd

DAY = 86_400
DATE_ORDERS = ("day first", "month first")
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_CLOCK = re.compile(r"(\d{1,3}):(\d\d)(?::(\d\d(?:[.,]\d+)?))?\s*([AP]M)?", re.IGNORECASE)
_YEAR_FIRST = re.compile(r"(\d{4})([-./])(\d\d?)\2(\d\d?)(?:[ T_,-]+(.+))?")
_YEAR_LAST = re.compile(r"(\d\d?)([-./])(\d\d?)\2(\d{4}|\d\d)(?:[ T_,-]+(.+))?")
_DOTTED_CLOCK = re.compile(r"^(\d\d?)[.-](\d\d)[.-](\d\d)")
_MONTH_NAME = re.compile(r"\b(?:jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)[a-z]*\b.*\d:\d\d", re.IGNORECASE)
_COMPACT = re.compile(r"\d{8}T\d{6}\S*")


class AmbiguousDateError(ValueError):
    """Dates whose spacing depends on whether the day or the month comes first."""


def is_date_format(text: str) -> bool:
    """Return whether `text` is a valid `pattern` for `parse_timestamps`."""
    return "%" in text or text in DATE_ORDERS


def is_clock_time(text: str) -> bool:
    """Return whether `text` is a time of day without a date."""
    return _CLOCK.fullmatch(text) is not None


def is_timestamp(text: str) -> bool:
    """Return whether `text` looks like a date or a time of day."""
    patterns = (_CLOCK, _YEAR_FIRST, _YEAR_LAST, _COMPACT)
    return any(pattern.fullmatch(text) for pattern in patterns) or _MONTH_NAME.search(text) is not None


def parse_timestamps(cells: Sequence[str], pattern: str = "") -> list[Decimal | None]:
    """Convert timestamps to seconds since an arbitrary origin. Invalid cells give None.

    Args:
        cells: Dates with times, or times of day, which may pass midnight. The default time zone is UTC.
        pattern: One of `DATE_ORDERS` or a format for `datetime.strptime`; detected by default.

    Raises:
        AmbiguousDateError: If both orders of day and month are valid and give different intervals.
    """
    if pattern in DATE_ORDERS:
        return [_parse_date(cell, pattern == DATE_ORDERS[0]) for cell in cells]
    if pattern:
        return [_parse_with_pattern(cell, pattern) for cell in cells]
    if cells and is_clock_time(cells[0]):
        return _unwrap_midnight([_parse_clock(cell) for cell in cells])
    if not any(map(_YEAR_LAST.fullmatch, cells)):
        return [_parse_date(cell, day_first=True) for cell in cells]
    first, second = sorted(
        ([_parse_date(cell, order) for cell in cells] for order in (True, False)), key=_count_invalid
    )
    shifts = {a - b for a, b in zip(first, second, strict=True) if a is not None and b is not None}
    if _count_invalid(first) == _count_invalid(second) and len(shifts) > 1:
        raise AmbiguousDateError
    return first


def _count_invalid(times: Sequence[Decimal | None]) -> int:
    return times.count(None)


def _parse_clock(text: str) -> Decimal | None:
    """Return the seconds since midnight."""
    if (match := _CLOCK.fullmatch(text)) is None:
        return None
    hours = int(match[1])
    if match[4]:  # a 12-hour clock
        hours %= 12
        if match[4].upper() == "PM":
            hours += 12
    return 3600 * hours + 60 * int(match[2]) + Decimal((match[3] or "0").replace(",", "."))


def _unwrap_midnight(times: Sequence[Decimal | None]) -> list[Decimal | None]:
    """Add a day whenever the time of day falls by more than twelve hours."""
    unwrapped: list[Decimal | None] = []
    previous, offset = Decimal(0), 0
    for time in times:
        if time is not None:
            if previous - time > DAY / 2:  # the clock passed midnight
                offset += DAY
            previous = time
        unwrapped.append(None if time is None else time + offset)
    return unwrapped


def _parse_date(text: str, day_first: bool) -> Decimal | None:
    if match := _YEAR_FIRST.fullmatch(text):
        year, month, day = match[1], match[3], match[4]
    elif match := _YEAR_LAST.fullmatch(text):
        year = match[4] if len(match[4]) == 4 else f"20{match[4]}"
        day, month = (match[1], match[3]) if day_first else (match[3], match[1])
    else:
        return _parse_with_pandas(text) if is_timestamp(text) and not is_clock_time(text) else None
    date, clock = f"{year}-{month:0>2}-{day:0>2}", _DOTTED_CLOCK.sub(r"\1:\2:\3", match[5] or "0:00")
    try:
        if (seconds := _parse_clock(clock)) is not None:
            return _to_seconds(datetime.fromisoformat(date)) + seconds
        return _to_seconds(datetime.fromisoformat(f"{date}T{re.sub(r' +|[A-Z]{3,4}$', '', clock)}"))
    except ValueError:
        return None


def _parse_with_pandas(text: str) -> Decimal | None:
    try:
        with warnings.catch_warnings(action="ignore"):
            return _to_seconds(pd.Timestamp(re.sub(r" (?![AP]M\b)[A-Z]{2,3}T\b", "", text)).to_pydatetime())
    except ValueError, OverflowError:
        return None


def _parse_with_pattern(text: str, pattern: str) -> Decimal | None:
    try:
        return _to_seconds(datetime.strptime(text, pattern))
    except ValueError, re.error:
        return None


def _to_seconds(moment: datetime) -> Decimal:
    elapsed = moment.replace(tzinfo=moment.tzinfo or UTC) - _EPOCH
    return Decimal(elapsed // timedelta(microseconds=1)) / 1_000_000
