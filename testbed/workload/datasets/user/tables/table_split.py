"""The choice of a table's test rows, if it has no test files.

The choice depends only on the files and the label, so that runs with other features have the same test set. Statistical
tests of the features may ask the user for `split_by`, but they never choose.
"""

import numpy as np
import pandas as pd

from testbed.spec.table_reference import TableReference
from testbed.workload.datasets.base import Array, DatasetError
from testbed.workload.datasets.user.leakage import MIN_OVERLAP, count_copies
from testbed.workload.datasets.user.likeness import (
    Likeness,
    are_smooth,
    are_windows,
    find_copies,
    has_lag,
    hash_rows,
    is_arranged,
)
from testbed.workload.datasets.user.split import Split, Splitter, join_units, pick_partners
from testbed.workload.datasets.user.tables.all_columns import Column
from testbed.workload.datasets.user.tables.split_rule import (
    TableForm,
    determines,
    is_named_unit,
    is_person,
    measure_coverage,
    number_units,
    select_outer,
)
from testbed.workload.datasets.user.tables.table_features import Features
from testbed.workload.datasets.user.tables.table_problems import format_yaml_list

MAX_SHARED = 0.1
"""Fraction of the test rows that may share a unit or a copy with the training rows without a question."""


class TableSplitter:
    """The split of the rows of a table that have a label."""

    def __init__(self, table: TableReference, form: TableForm, labels: Array) -> None:
        self._table, self._form = table, form
        self._splitter = Splitter(form.sites, form.classes, float(table.test))
        self._targets = labels if labels.ndim == 1 else labels[:, 0]
        self._unit: Column | None = None
        self._time: Column | bool = False
        """The time by which the end is held out, or whether the order of the rows stands for one."""
        self._dates: Array | None = None
        self._is_smooth = False

    def split(self) -> Split:
        """Choose the test rows, which `check_features` must then accept.

        Raises:
            DatasetError: If the user must choose.
        """
        table, form = self._table, self._form
        if table.split_by is False:
            return self._splitter.split_rows()
        if table.unit_column:
            columns = form.find_named_units() + form.columns  # the rule's reading of S01_1 as S01 comes first
            return self._split_units(next(item for item in columns if item.name == table.unit_column))
        if table.time_column:
            (column,) = (item for item in form.columns if item.name == table.time_column)
            if (times := form.read_times(column)) is None or np.isnan(times).all():
                problem = f'{table.path}: column "{column.name}" holds neither numbers nor dates'
                raise DatasetError(f'{problem}; write its times as in 2024-03-01 14:00, or change "split_by"')
            return self._split_dates(column, times)
        if table.split_by:
            return self._splitter.split_end("in the order of the files", self._find_copies())
        return self._apply_rule()

    def _apply_rule(self) -> Split:
        table, form = self._table, self._form
        keys, calendar = form.find_named_units(), form.find_calendar()
        if not keys and not calendar:
            keys = form.find_tracked_units()[:1]
        if keys:
            unit, units = keys[0], number_units(keys[0])
            for key in keys[1:]:
                if not determines(units, number_units(key)) and not determines(number_units(key), units):
                    raise self._ask(f'the rows share values of both "{unit.name}" and "{key.name}"', unit, key)
            if calendar and measure_coverage(units, calendar[1]) > 0.5:
                raise self._ask(f'each "{unit.name}" has a row at most times', unit, time=calendar[0])
            if unit.name in table.one_hot:
                raise self._ask(f'"{unit.name}" looks like a unit to hold out whole, but is listed in "one_hot"', unit)
            return self._check_share(self._split_units(unit), unit)
        if calendar:
            return self._check_share(self._split_dates(*calendar), calendar[0])
        if clock := form.find_clock():
            column, direction = clock
            if not direction:
                raise self._ask(f'the rows are sorted by "{column.name}", which may be a duration', time=column)
            self._time = column
            times = direction * np.arange(len(form.sites))
            return self._splitter.split_end(f'by "{column.name}"', self._find_copies(), times)
        return self._split_unnamed()

    def _split_unnamed(self) -> Split:
        """Split a table whose headings show neither a unit nor a time."""
        form = self._form
        values = _stack(form.columns, len(form.sites))
        copies = self._find_copies(values)
        numeric = np.flatnonzero([column.cells is None for column in form.columns])

        def read(rows: Array) -> tuple[Array, Array]:
            return _fill_gaps(values[rows][:, numeric]), form.classes[rows]

        first = np.flatnonzero(form.sites == np.bincount(form.sites).argmax())[:200]
        is_lagged = has_lag(np.column_stack([values[first][:, numeric], self._targets[first].astype(np.float32)]))
        if is_lagged or (len(numeric) and are_windows(read, form.sites, len(numeric))):
            self._time = True
            return self._splitter.split_end("because consecutive rows overlap, as in a series", copies)
        is_sorted = is_arranged(values, self._targets if self._targets.dtype.kind == "f" else None, form.sites)
        self._is_smooth = bool(len(numeric)) and not is_sorted and are_smooth(read, form.sites, len(numeric))
        return self._splitter.split_rows(copies)

    def _split_units(self, column: Column) -> Split:
        self._unit = column
        # The draw follows the sorted names, whichever comes first in the files.
        values = column.values if column.cells is None else column.rank_cells(column.cells)
        units = np.unique(values, return_inverse=True, equal_nan=False)[1]
        return self._splitter.split_by(column.name, units, self._find_copies(), is_given=bool(self._table.split_by))

    def _split_dates(self, column: Column, times: Array) -> Split:
        """Hold out the latest rows. A row without a date takes that of the row above."""
        times = pd.Series(times).ffill().bfill().to_numpy()
        self._time, self._dates = column, times
        if (copies := self._find_copies()) is not None:  # equal readings at different times are no copies
            copies = np.unique(copies * len(times) + pd.factorize(times)[0], return_inverse=True)[1]
        return self._splitter.split_end(f'by "{column.name}"', copies, times)

    def _find_copies(self, values: Array | None = None) -> Array | None:
        """Return `find_copies` for all columns but the unit. Copies may differ in a column that identifies the rows."""
        form = self._form
        values = _stack(form.columns, len(form.sites)) if values is None else values
        rows = np.flatnonzero(form.files == np.bincount(form.files).argmax())
        head = np.sort(values[rows[:20]], axis=0)
        is_compared = np.array([not self._unit or column.name != self._unit.name for column in form.columns])
        is_identifier = np.zeros(len(form.columns), bool)
        for index in np.flatnonzero(~(head % 1 > 0).any(axis=0)):
            column = form.columns[index]
            is_identifier[index] = column.is_discrete and _are_distinct(column.values[rows])
        copies = None
        # A measurement in whole numbers can look like an identifier, so the rows are also compared with it.
        for mask in [is_compared, is_compared & ~is_identifier][: 1 + is_identifier.any()]:
            part = values if mask.all() else np.compress(mask, values, axis=1)
            if mask.any() and (found := find_copies(hash_rows(part), part)) is not None:
                copies = join_units(found, copies)
        return copies

    def _check_share(self, split: Split, column: Column) -> Split:
        if not self._splitter.has_usual_share(split.is_test):
            share = f"{split.is_test.mean():.0%} of the rows instead of {self._splitter.fraction:.0%}"
            raise self._ask(f'a split by "{column.name}" would hold out {share}', self._unit, time=self._time)
        return split

    def check_features(self, split: Split, features: Features, is_kept: Array) -> None:
        """Ask for `split_by` if the data shows that the rule has separated related rows.

        Args:
            split: The result of `split`.
            features: The features of the rows in `is_kept`.
            is_kept: The mask of the rows that `missing` leaves.
        """
        used = set(features.columns)
        unused = [column for column in self._form.columns if column.name not in used]
        if self._table.split_by != "" or not (unused or self._is_smooth):
            return
        form, values = self._form, features.values
        is_test, sites, targets = split.is_test[is_kept], form.sites[is_kept], self._targets[is_kept]

        def is_shared(units: Array) -> bool:
            return bool(np.isin(units[is_test], units[~is_test]).sum() > MAX_SHARED * is_test.sum())

        likeness = Likeness(values, features.widths, sites, targets, has_classes=targets.dtype.kind != "f")
        for column in select_outer(unused):
            if not (column.is_discrete or is_named_unit(column)):
                continue
            units = number_units(column)
            if is_shared(units[is_kept]) and not self._may_share(units) and likeness.has_similar_rows(units[is_kept]):
                time = self._time or self._is_smooth
                raise self._ask(f'rows with the same "{column.name}" are alike', column, self._unit, time=time)
        if self._is_smooth:  # a patient's adjacent rows are smooth too, so the question that names the column is first
            raise self._ask("consecutive rows are alike, as in a series", time=True)
        if split.is_structured:
            return
        if are_windows(lambda rows: (_fill_gaps(values[rows]), targets[rows]), sites, values.shape[1]):
            raise self._ask("each row repeats features of the one before", time=True)
        if (copies := find_copies(hash_rows(values), values)) is None:
            return
        copies = copies * len(copies) + pd.factorize(targets)[0]
        num_certain = count_copies(copies[~is_test].tolist(), copies[is_test].tolist(), values)
        if is_shared(copies) or num_certain > MIN_OVERLAP * is_test.sum():
            problem = f"{self._table.path}: rows have copies that differ only in columns that are no features"
            choice = "split_by: false  # to test on single rows, although their copies are trained on"
            raise DatasetError(f"{problem}; remove the copies or those columns, or add to workload.data:\n  {choice}")

    def _may_share(self, units: Array) -> bool:
        """Return whether both sets may have rows of the same units, however alike these are."""
        if self._unit:  # new people may come from a known school
            return is_person(self._unit) and determines(number_units(self._unit), units)
        if self._dates is None or measure_coverage(units, self._dates) <= 0.1:
            return False
        # A unit that is observed throughout a series, such as a country, is rightly tested on its future, unless its
        # label hardly ever changes. A model could then recall the label instead of predicting it.
        labels = pd.factorize(self._targets)[0]
        chance = 1 - np.square(np.bincount(labels) / len(labels)).sum()
        return bool((pick_partners(units, labels) != labels).mean() > MAX_SHARED * chance)

    def _ask(self, problem: str, *units: Column | None, time: Column | bool = False) -> DatasetError:
        """Return a question that lists the lines to choose from."""
        lines = [f"{_format_name(unit)}  # to test on new values of it" for unit in units if unit]
        if time:
            lines.append(f"{{time: {'true' if time is True else _format_name(time)}}}  # to test on the latest rows")
        lines.append("false  # to test on single rows, drawn at random")
        request = 'to choose the test set, give a "test" file, or add one of these lines to workload.data:'
        return DatasetError("\n  split_by: ".join([f"{self._table.path}: {problem}; {request}", *lines]))


def _format_name(column: Column) -> str:
    return format_yaml_list([column.name])[1:-1]


def _are_distinct(values: Array) -> bool:
    known = values[~np.isnan(values)]
    return 2 * len(known) > len(values) and len(set(known[:20])) == len(known[:20]) and pd.Index(known).is_unique


def _stack(columns: list[Column], num_rows: int) -> Array:
    """Return the columns as a matrix of single precision, like the features."""
    values = np.empty((num_rows, len(columns)), np.float32)
    for start in range(0, num_rows, 10_000):  # in blocks, because strided writes to a large matrix are slow
        values[start : start + 10_000] = np.array([column.values[start : start + 10_000] for column in columns]).T
    return values


def _fill_gaps(rows: Array) -> Array:
    """Replace the missing values of some rows with the means of their columns."""
    means = np.nansum(rows, axis=0) / np.isfinite(rows).sum(axis=0).clip(1)
    return np.where(np.isnan(rows), means.astype(np.float32), rows)
