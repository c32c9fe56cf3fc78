"""The units and the times that a table's headings and order show. The rule never sees which columns are features."""

import re
from dataclasses import dataclass
from functools import cached_property

import numpy as np
import pandas as pd
import pyarrow.compute as pc

from testbed.workload.datasets.base import Array
from testbed.workload.datasets.user.split import pick_partners
from testbed.workload.datasets.user.tables.all_columns import Column

MIN_DISTINCT = 10
"""Number of values that an identifier or a time must have."""
MAX_CANDIDATES = 100
"""Number of columns, from both ends of a table, that may be units although their headings do not say so."""
_SUFFIX = " ?(id|no|nr|nbr|num|number|name|code|key)?"
_PERSON = re.compile(
    f"(animal|child|customer|individual|participant|patient|person|speaker|student|subj|subject|user|wearer){_SUFFIX}"
)
_IDENTIFIER = re.compile(f"(.* )?id|id .*|(p|pt|s|u|uu)id|(device|engine|machine|session|unit){_SUFFIX}")
_STEP = re.compile("(.* )?(cycle|day|hour|month|period|step|time|timepoint|timestep|visit|wave|week|year)s?|time .*|t")
_TIMESTAMP = re.compile("date( ?time)?|(.* )?time ?stamp( .*)?")
_TIME_OF_DAY = re.compile(r"\d\d?:\d\d")


def number_units(column: Column) -> Array:
    """Number the values of a column from 0. A row without a value is a unit of its own."""
    units: Array = pd.factorize(column.values)[0]
    units[units < 0] = units.max() + 1 + np.arange((units < 0).sum())
    return units


def determines(first: Array, second: Array) -> bool:
    """Return whether the rows that share one of the `first` codes also share the `second`."""
    return bool((pick_partners(first, second) == second).all())


def select_outer(columns: list[Column]) -> list[Column]:
    """Return the first and the last columns of a wide table, where it would have its units."""
    half = MAX_CANDIDATES // 2
    return columns[:half] + columns[half:][-half:]


def is_person(column: Column) -> bool:
    """Return whether a heading names a person or an animal."""
    return bool(_PERSON.fullmatch(column.words))


def is_named_unit(column: Column) -> bool:
    """Return whether a heading names a person or an identifier."""
    return is_person(column) or bool(_IDENTIFIER.fullmatch(column.words))


def measure_coverage(units: Array, times: Array) -> float:
    """Return the fraction of the times at which the average unit has a row. It is near 1 for shops or meters."""
    codes, distinct = pd.factorize(times, use_na_sentinel=False)
    return float(len(np.unique(units * len(distinct) + codes)) / len(distinct) / (units.max() + 1))


def _measure_trend(steps: Array) -> float:
    """Return the fraction of the steps that go in the prevailing direction."""
    return float(max((steps > 0).sum(), (steps < 0).sum()) / max(1, len(steps)))


def _is_spread(units: Array) -> bool:
    return bool(units.max() + 1 >= MIN_DISTINCT and np.bincount(units).max() <= len(units) / 4)


def _count_values(values: Array) -> int:
    return len(pd.unique(values[~np.isnan(values)]))


@dataclass(frozen=True)
class TableForm:
    """The columns of a table other than its labels and its `group`, with each row's file, site and class."""

    columns: list[Column]
    files: Array
    sites: Array
    classes: Array

    @cached_property
    def _steps(self) -> list[Column]:
        return [column for column in self.columns if column.cells is None and _STEP.fullmatch(column.words)]

    def _is_key(self, column: Column) -> bool:
        """Return whether a tenth of the rows share a value, and not just by their site or their class."""
        if not column.is_discrete:
            return False
        units = number_units(column)
        is_restated = determines(self.sites, units) or determines(self.classes, units)
        return not is_restated and bool((np.bincount(units)[units] > 1).mean() >= 0.1)

    def find_named_units(self) -> list[Column]:
        """Return the keys that name a person, and then those that name an identifier, each from the coarsest."""
        found = []
        for column in self.columns:
            stem = column.omit_counter()
            key = stem or column
            if (stem or is_named_unit(key)) and self._is_key(key):
                units = number_units(key)
                if _is_spread(units) or (is_person(key) and not stem and units.max() >= 2):
                    found.append(key)
        return sorted(found, key=lambda key: (not is_person(key), number_units(key).max()))

    def find_tracked_units(self) -> list[Column]:
        """Return the keys whose rows are adjacent, and within which a time or a visit advances, from the coarsest."""
        steps = [np.diff(column.values) for column in select_outer(self._steps)]
        steps = [step for step in steps if _measure_trend(step) < 1]  # it must start again
        found = []
        for column in select_outer(self.columns) if steps else ():
            is_inside = (np.diff(column.values) == 0) & (np.diff(self.sites) == 0)
            if is_inside.sum() < len(self.sites) / 2 or _STEP.fullmatch(column.words) or not self._is_key(column):
                continue
            units = number_units(column)
            is_adjacent = 1 + (~is_inside).sum() == len(np.unique(units + len(units) * self.sites))
            if is_adjacent and _is_spread(units) and any(_measure_trend(step[is_inside]) > 0.95 for step in steps):
                found.append(column)
        return sorted(found, key=lambda column: _count_values(column.values))

    def _list_steps(self, times: Array, *, is_sorted: bool = False) -> Array:
        """Return the differences between each site's consecutive times, in the order of the rows or of the times."""
        order = np.lexsort((times, self.sites)) if is_sorted else np.argsort(self.sites, kind="stable")
        order = order[~np.isnan(times[order])]
        steps: Array = np.diff(times[order])[np.diff(self.sites[order]) == 0]
        return steps

    def read_times(self, column: Column) -> Array | None:
        """Return numbers in the order of a column's times, if it has any. A year includes its month and day."""
        if column.starts_like(_TIME_OF_DAY):
            return column.rank_cells(pc.replace_substring_regex(column.cells, r"^(\d:)", r"0\1"))
        if column.cells is not None:
            return column.read_dates(self.files)
        times = column.values
        finer = {"year": ("month", "day", "hour"), "month": ("day", "hour")}.get(column.words, ())
        parts = {step.words: step.values for step in self._steps}
        for word in filter(parts.__contains__, finer):
            times = 1000 * times + parts[word]
        return times

    def find_calendar(self) -> tuple[Column, Array] | None:
        """Return the dates that the rows follow, or that are evenly spaced, as in a series that was shuffled."""
        dated = [item for item in self.columns if item.cells is not None or _TIMESTAMP.fullmatch(item.words)]
        parts = [step for word in ("year", "month") for step in self._steps if step.words == word]
        for column in dated + parts[:1]:
            times = None if column.starts_like(_TIME_OF_DAY) else self.read_times(column)
            if times is None or _count_values(times) < MIN_DISTINCT or not len(steps := self._list_steps(times)):
                continue
            if _measure_trend(steps[steps != 0]) >= 0.75:
                return column, times
            gaps = self._list_steps(times, is_sorted=True)
            if np.median(gaps) > 0 and (gaps == np.median(gaps)).mean() > 0.75:
                return column, times
        return None

    def find_clock(self) -> tuple[Column, int] | None:
        """Return a time or a step that advances from row to row, and its direction.

        The direction is 0 for a sorted `time` with many ties, which may be a duration instead.
        """
        for column in self._steps + [column for column in self.columns if column.starts_like(_TIME_OF_DAY)]:
            times = column.values if column.cells is None else self.read_times(column)
            if times is None or _count_values(times) < MIN_DISTINCT or not len(steps := self._list_steps(times)):
                continue
            if _measure_trend(steps) > 0.95:
                return column, int(np.sign(np.median(steps)))
            if column.words == "time" and (steps >= 0).all():
                return column, 0
        return None
