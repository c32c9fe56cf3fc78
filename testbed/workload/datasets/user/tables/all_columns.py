"""Every column of a table's files, read alike whether it is a feature or not, for the choice of the test rows."""

import re
import warnings
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Any

import numpy as np
import pandas as pd
import pyarrow as pa
import pyarrow.compute as pc

from testbed.workload.datasets.base import Array
from testbed.workload.datasets.user.tables.sheet import NO_NAME, Sheet, list_chunks

SAMPLE_SIZE = 200
"""Number of cells that show whether a column holds text, and how it writes dates."""
_DATE = re.compile(
    r"\d{4}[-/.]\d\d?\b|\d{4}-\d\d-\d\dT|\d{8}[ T]\d\d|\d{4}-?Q[1-4]"  # the year first
    r"|(\d\d?[-/.]){2}\d\d|\d\d?/\d{4}$|\d\d[A-Za-z]{3}\d{4}"
    r"|([A-Za-z]+day,? |[A-Za-z]{3},? )?(\d\d?[- ])?[A-Za-z]{3,9}[- ](\d\d?,? )?\d\d"  # perhaps after the weekday
)
_WORD = re.compile(r"[A-Z]+(?![a-z])|[A-Z]?[^\W\d_A-Z]+|\d+")
"""A word of a heading such as `userID`. On a wide table, `split_words` would add a third to the time of reading."""
_SHORT_YEAR = r"^((?:\d\d?[-/.]){2})(\d\d)\b"
_DATE_READINGS: tuple[dict[str, Any], ...] = ({"format": "ISO8601"}, {"format": "%b-%y"}, {}, {"dayfirst": True})


@dataclass(frozen=True)
class Column:
    """A column of all files."""

    name: str
    heading: str
    """The name as a file has it, whereas `name` may have the spelling of `features` or `drop`."""
    values: Array
    """Numbers or indices into `cells`, with NaN for missing values."""
    cells: Any = None
    """Arrow array of the distinct cells, if the column holds text."""

    @cached_property
    def words(self) -> str:
        """The words of the heading, in lower case."""
        return " ".join(_WORD.findall(self.heading)).lower()

    @property
    def is_discrete(self) -> bool:
        """Whether the column holds text or whole numbers."""
        return not (self.values[:SAMPLE_SIZE] % 1 > 0).any() and not (self.values % 1 > 0).any()

    def starts_like(self, pattern: re.Pattern[str]) -> bool:
        """Return whether this is text, most of whose first cells start with a pattern."""
        first = [] if self.cells is None else self.cells[:20].to_pylist()
        return 2 * sum(bool(pattern.match(cell)) for cell in first) > len(first)

    def rank_cells(self, keys: Any) -> Array:
        """Return the rank of each row's text, given a sort key for each of the `cells`."""
        ranks = np.append(pc.rank(keys, tiebreaker="dense"), np.nan)
        return np.asarray(ranks[np.nan_to_num(self.values, nan=-1).astype(int)])

    def omit_counter(self) -> Column | None:
        """Return `S01` for the cells `S01_1` and `S01_2`, if all cells are distinct and have that form."""
        if self.cells is None or len(self.cells) < len(self.values) or self.starts_like(_DATE):
            return None
        if not pc.all(pc.match_substring_regex(self.cells, r"[_-]\d\d?$")).as_py():
            return None
        codes, stems = _encode_text(pc.replace_substring_regex(self.cells, r"[_-]\d+$", ""))
        return replace(self, values=codes[self.values.astype(int)], cells=stems)

    def read_dates(self, files: Array) -> Array | None:
        """Return the seconds since 1970 if nearly all cells are dates. Each of the `files` may have its own format."""
        if not self.starts_like(_DATE):
            return None
        cells = self.cells.to_pandas()
        if cells.str.match(_SHORT_YEAR).any():  # pandas infers no format from such dates
            cells = cells.str.replace(_SHORT_YEAR, _add_century, regex=True)
        seconds = np.full(len(files), np.nan)
        known = np.flatnonzero(~np.isnan(self.values))
        for rows in np.split(known, np.flatnonzero(np.diff(files[known])) + 1):
            codes, distinct = pd.factorize(self.values[rows].astype(int))
            seconds[rows] = _parse_dates(cells.iloc[distinct])[codes]
        return seconds if np.isfinite(seconds).sum() >= 0.9 * len(known) else None


def _add_century(date: re.Match[str]) -> str:
    return f"{date[1]}{19 if int(date[2]) > 68 else 20}{date[2]}"  # as strptime does


def _parse_dates(cells: Any) -> Array:
    """Return the seconds of distinct dates, in the reading that fits most of them and then has the shortest steps."""

    def parse(part: Any, reading: dict[str, Any]) -> Array:
        with warnings.catch_warnings(action="ignore"):  # about the format that pandas infers
            dates = pd.to_datetime(part, errors="coerce", utc=True, **reading)
        seconds: Array = (dates - pd.Timestamp(0, unit="s", tz="UTC")).dt.total_seconds().to_numpy()
        return seconds

    def rank(reading: dict[str, Any]) -> tuple[int, float]:
        seconds = parse(sample, reading)
        return int(np.isnan(seconds).sum()), float(np.nansum(np.abs(np.diff(seconds))))

    sample = cells.iloc[:: 1 + len(cells) // SAMPLE_SIZE]
    if not rank(_DATE_READINGS[0])[0]:
        return parse(cells, _DATE_READINGS[0])
    reading = min(_DATE_READINGS, key=rank)
    return parse(cells, {"format": "mixed"} if rank(reading)[0] > 0.1 * len(sample) else reading)


def read_unparsed(sheets: list[Sheet], names: list[str]) -> dict[str, tuple[Array, Any]]:
    """Return the `values` and `cells` of some columns. One with any invalid cell is text.

    So is one with long identifiers that differ only in digits that a float cannot hold.
    """
    head = {name: sheets[0].columns[name][:SAMPLE_SIZE] for name in names if name in sheets[0].columns}
    numbers, texts = _read_numbers([replace(sheets[0], columns=head, lines=sheets[0].lines[:SAMPLE_SIZE])], names)
    if len(sheets) > 1 or len(sheets[0]) > SAMPLE_SIZE:
        numbers, others = _read_numbers(sheets, [name for name in names if name not in texts])
        texts |= others
    columns = {name: (values, None) for name, values in numbers.items()}
    for name in texts | {name for name, values in numbers.items() if has_long_numbers(values)}:
        parts = (sheet.columns.get(name, pa.nulls(len(sheet))).cast(pa.string()) for sheet in sheets)
        codes, cells = _encode_text(pa.concat_arrays([chunk for part in parts for chunk in list_chunks(part)]))
        if name in texts or len(pd.unique(codes)) > len(pd.unique(numbers[name])):
            columns[name] = codes, cells
    return columns


def has_long_numbers(values: Array) -> Array:
    """Return whether the first values of a column, or of each row of a matrix, are too long for double precision."""
    return np.asarray((np.abs(values[..., :SAMPLE_SIZE]) > 2**53).any(axis=-1))


def _read_numbers(sheets: list[Sheet], names: list[str]) -> tuple[dict[str, Array], set[str]]:
    """Return the numbers in some columns, and the names of those that have other cells."""
    numbers, texts = {name: np.full(sum(map(len, sheets)), np.nan) for name in names}, set()
    start = 0
    for sheet in sheets:
        present = [name for name in names if name in sheet.columns]
        values, is_invalid = np.empty((len(present), len(sheet))), np.zeros((len(present), len(sheet)), bool)
        replace(sheet, numeric=present, is_strict=False).read_numbers(present, values, is_invalid)
        values[np.abs(values) > np.finfo(np.float32).max] = np.nan
        for name, row in zip(present, values, strict=True):
            numbers[name][start : start + len(sheet)] = row
        texts |= {present[index] for index in np.flatnonzero(is_invalid.any(axis=1))}
        start += len(sheet)
    return numbers, texts


def _encode_text(column: Any) -> tuple[Array, Any]:
    """Return the index of each cell's first spelling among the distinct cells, and those cells."""
    encoded = column.fill_null("").dictionary_encode()
    cells = pc.utf8_trim_whitespace(encoded.dictionary)
    folded = pc.replace_substring(pc.utf8_lower(pc.utf8_normalize(cells, "NFKC")), " ", "")
    indices = np.where(pc.is_in(folded, pa.array(NO_NAME)), np.nan, pc.index_in(folded, folded))
    return indices[np.asarray(encoded.indices)], cells
