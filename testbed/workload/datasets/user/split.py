"""The testbed's own split into training and test samples, which is the same for every seed."""

from collections.abc import Mapping
from dataclasses import dataclass, replace

import numpy as np

from testbed.workload.datasets.base import Array
from testbed.workload.datasets.user.leakage import MIN_VALUES

MAX_DRAWS = 20
"""Number of draws in which a split with every class and site in both sets is sought."""
NUM_BLOCKS = 10
"""Number of parts of each series from which tuning draws its validation samples."""
_COPIES = "copies of a sample are held out together"


@dataclass(frozen=True)
class Split:
    """The test samples, and how they were chosen."""

    is_test: Array
    rule: str
    units: Array | None = None
    """ID of each sample's unit, whose samples are also held out together for validation."""


def select_test_rows(num_rows: int, fraction: float, seed: int = 0) -> Array:
    """Return the rows to hold out, which leave at least one training row."""
    return np.random.default_rng(seed).permutation(num_rows)[: _count_test_rows(num_rows, fraction)]


def describe_draw(fraction: float) -> str:
    """Return the rule of a split that holds out single samples."""
    return f"{fraction:.0%} of the samples, drawn at random"


def _count_test_rows(num_rows: int, fraction: float, minimum: int = 0) -> int:
    return min(num_rows - 1, max(minimum, round(fraction * num_rows)))


def _list_rows(keys: Array) -> list[Array]:
    """Return the rows that have each key."""
    order = np.argsort(keys, kind="stable")
    return np.split(order, np.flatnonzero(np.diff(keys[order])) + 1)


def join_units(units: Array, others: Array | None) -> Array:
    """Merge the units whose samples share one of the `others`."""
    if others is None:
        return units
    from scipy.sparse import coo_array
    from scipy.sparse.csgraph import connected_components

    partners = np.zeros(others.max() + 1, np.int64)
    partners[others] = units
    graph = coo_array((np.ones(len(units), bool), (units, partners[others])), shape=(units.max() + 1,) * 2)
    joined: Array = connected_components(graph, directed=False)[1][units]
    return joined


@dataclass(frozen=True)
class Splitter:
    """The ways to hold out a fraction of each site's samples."""

    sites: Array
    classes: Array
    """Class of each sample, or zeros."""
    fraction: float
    has_value: Array | None = None
    """Mask with a row for each feature that some samples lack. Training needs a value of each."""

    def split_rows(self) -> Split:
        """Hold out single samples."""
        return Split(self._draw(np.arange(len(self.sites))), describe_draw(self.fraction))

    def split_by(self, name: str, units: Array, copies: Array | None) -> Split:
        """Hold out whole units, as the user asked."""
        split = Split(self._draw(units), self._describe([name], copies), units)
        if copies is None or not np.isin(copies[split.is_test], copies[~split.is_test]).any():
            return split
        joined = join_units(units, copies)
        if (is_test := self._draw_complete(joined)) is None:
            return replace(split, rule=self._describe([name], None))
        return Split(is_test, split.rule, joined)

    def choose(self, columns: Mapping[str, Array], copies: Array | None, *, is_series: bool = False) -> Split | None:
        """Return a split that keeps related samples on one side, or None if single samples are to be drawn.

        Args:
            columns: Units by the name of each column whose equal values mark similar samples.
            copies: The result of `find_copies`.
            is_series: Whether consecutive samples overlap.
        """
        split = self._split_columns(columns, copies)
        if split is None and is_series:
            split = self._split_end(copies)
        if split is None and copies is not None:
            is_test = self._draw_complete(copies)
            if is_test is None:
                is_test = self._complete_training(self._draw(copies, minimum=1), copies)
            split = Split(is_test, self._describe([], copies), copies) if is_test.any() else None
        if split is None or split.units is None:
            return split
        has_spare_units = len(np.unique(split.units[~split.is_test])) > max(self.sites.max(), self.classes.max()) + 1
        return split if has_spare_units else replace(split, units=None)  # tuning keeps a unit of each for training

    def _describe(self, names: list[str], copies: Array | None) -> str:
        if not names:
            return f"{self.fraction:.0%} of the distinct samples, drawn at random; {_COPIES}"
        subject = " or ".join(f'"{name}"' for name in names)
        rule = f"{self.fraction:.0%} of the values of {subject}, whose rows are held out together"
        return rule if copies is None else f"{rule}; {_COPIES}"

    def _split_columns(self, columns: Mapping[str, Array], copies: Array | None) -> Split | None:
        split, names = None, []
        for name, column in columns.items():
            units = join_units(column, split.units if split else copies)
            is_new = split is None or split.units is None or MIN_VALUES <= units.max() + 1 <= split.units.max()
            if is_new and (is_test := self._draw_complete(units)) is not None:
                names.append(name)
                split = Split(is_test, self._describe(names, copies), units)
        return split

    def _split_end(self, copies: Array | None) -> Split | None:
        """Hold out the end of each site's series or, if that would omit a class, the end of each class in it."""
        size = len(self.sites)
        for keys, scope in ((self.sites, ""), (self.sites * (self.classes.max() + 1) + self.classes, " of each class")):
            is_test, blocks = np.zeros(size, bool), np.zeros(size, np.int64)
            for number, rows in enumerate(_list_rows(keys)):
                is_test[rows[len(rows) - _count_test_rows(len(rows), self.fraction, minimum=1) :]] = True
                blocks[rows] = NUM_BLOCKS * number + NUM_BLOCKS * np.arange(len(rows)) // len(rows)
            units = np.arange(size) if copies is None else copies
            is_test &= ~np.isin(units, units[~is_test])
            if self._is_complete(is_test) or (scope and (is_test := self._complete_training(is_test, units)).any()):
                reason = "because consecutive samples overlap or are alike, as in a series"
                return Split(is_test, f"the last {self.fraction:.0%} of the samples{scope}, {reason}", blocks)
        return None

    def _draw(self, units: Array, seed: int = 0, minimum: int = 0) -> Array:
        """Return the mask of the test samples. Each site holds out a fraction of its units, and at least `minimum`."""
        is_held_out, is_decided = np.zeros((2, units.max() + 1), bool)
        for rows in sorted(_list_rows(self.sites), key=len):  # small sites have fewer choices
            local = np.sort(units[rows])
            local = local[np.diff(local, prepend=-1) > 0]
            quota = _count_test_rows(len(local), self.fraction, minimum) - is_held_out[local].sum()
            order = local[select_test_rows(len(local), 1.0, seed)]
            is_held_out[order[~is_decided[order]][: max(quota, 0)]] = True  # a unit may have rows at several sites
            is_decided[local] = True
        is_test: Array = is_held_out[units]
        return is_test

    def _draw_complete(self, units: Array) -> Array | None:
        draws = (self._draw(units, seed, minimum=1) for seed in range(MAX_DRAWS))
        return next(filter(self._is_complete, draws), None)

    def _is_complete(self, is_test: Array) -> bool:
        """Return whether both sets have every class and site. One with under three samples need not be tested."""
        for keys in (self.sites, self.classes):
            sizes = np.bincount(keys)
            if (np.bincount(keys, is_test) == 0)[sizes > 2].any():
                return False
        return bool(is_test.any()) and not self._find_untrained(is_test).any()

    def _find_untrained(self, is_test: Array) -> Array:
        """Return the mask of the samples that have a class, a site or a feature that no training sample has."""
        is_untrained = np.zeros(len(is_test), bool)
        for keys in (self.sites, self.classes):
            is_untrained |= (np.bincount(keys, ~is_test) == 0)[keys]
        if self.has_value is not None:
            is_untrained |= self.has_value[~self.has_value[:, ~is_test].any(axis=1)].any(axis=0)
        return is_untrained

    def _complete_training(self, is_test: Array, units: Array) -> Array:
        """Return the mask of the test samples without the units that training needs."""
        remaining: Array = is_test & ~np.isin(units, units[self._find_untrained(is_test)])
        return remaining
