"""The testbed's own split into training and test samples, which is the same for every seed."""

from collections.abc import Iterator
from dataclasses import dataclass, replace

import numpy as np

from testbed.workload.datasets.base import Array

MAX_DRAWS = 20
"""Number of draws in which a split with every class and site in both sets is sought."""
NUM_BLOCKS = 10
"""Number of parts of each series from which tuning draws its validation samples."""
MIN_SHARE, MAX_SHARE = 0.5, 1.75
"""Bounds on the size of a test set of whole units or dates, as multiples of the size that was asked for."""
_COPIES = "copies of a sample are held out together"


@dataclass(frozen=True)
class Split:
    """The test samples, and how they were chosen."""

    is_test: Array
    rule: str
    units: Array | None = None
    """ID of each sample's unit, whose samples are also held out together for validation."""
    is_structured: bool = False
    """Whether the test set consists of named units or of the end of a series, rather than of random samples."""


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


def pick_partners(keys: Array, codes: Array) -> Array:
    """Return, for each sample, the code of one sample with its key. Samples with equal keys get equal codes."""
    partners = np.zeros(keys.max() + 1, np.int64)
    partners[keys] = codes
    picked: Array = partners[keys]
    return picked


def join_units(units: Array, others: Array | None) -> Array:
    """Merge the units whose samples share one of the `others`."""
    if others is None:
        return units
    from scipy.sparse import coo_array
    from scipy.sparse.csgraph import connected_components

    partners = pick_partners(others, units)
    graph = coo_array((np.ones(len(units), bool), (units, partners)), shape=(units.max() + 1,) * 2)
    joined: Array = connected_components(graph, directed=False)[1][units]
    return joined


@dataclass(frozen=True)
class Splitter:
    """The ways to hold out a fraction of each site's samples."""

    sites: Array
    classes: Array
    """Class of each sample, or zeros."""
    fraction: float

    def choose(self, copies: Array | None, *, is_series: bool = False) -> Split | None:
        """Return a split of a loader's samples that keeps related ones together, or None if none are related.

        Args:
            copies: The result of `find_copies`.
            is_series: Whether consecutive samples overlap.
        """
        if is_series:
            reason = "because consecutive samples overlap or are alike, as in a series"
            whole, by_class = (self._take_end(reason, copies, by_class=flag) for flag in (False, True))
            units = np.arange(len(self.sites)) if copies is None else copies
            by_class = replace(by_class, is_test=self._complete_training(by_class.is_test, units))
            split = whole if self._is_complete(whole.is_test) else by_class
            if split.is_test.any():
                return self._keep_spare_units(split)
        if copies is None:
            return None
        draws = (self._draw(copies, seed, minimum=1) for seed in range(MAX_DRAWS))
        is_test = next(filter(self._is_complete, draws), None)
        if is_test is None:
            is_test = self._complete_training(self._draw(copies, minimum=1), copies)
        return self._describe_copies(is_test, copies) if is_test.any() else None

    def draw_rows(self) -> Split:
        """Hold out single samples, whatever their classes."""
        return Split(self._draw(np.arange(len(self.sites))), describe_draw(self.fraction))

    def split_rows(self, copies: Array | None = None) -> Split:
        """Hold out single samples, with their copies, such that both sets have every class."""
        if copies is None:
            return Split(self._draw_best(np.arange(len(self.sites))), describe_draw(self.fraction))
        return self._describe_copies(self._draw_best(copies), copies)

    def split_by(self, name: str, units: Array, copies: Array | None, *, is_given: bool) -> Split:
        """Hold out whole units. Unless the user has named them, the draw also seeks the usual share of the samples."""
        rule = f'{self.fraction:.0%} of the values of "{name}", whose rows are held out together'
        split = Split(self._draw_best(units, is_bounded=not is_given), rule, units, is_structured=True)
        if copies is not None and np.isin(copies[split.is_test], copies[~split.is_test]).any():
            joined = join_units(units, copies)
            is_test = self._draw_best(joined, is_bounded=not is_given)
            if self._is_complete(is_test) and (is_given or self.has_usual_share(is_test)):
                split = replace(split, is_test=is_test, rule=f"{rule}; {_COPIES}", units=joined)
        return split if is_given else self._keep_spare_units(split)

    def split_end(self, reason: str, copies: Array | None, times: Array | None = None) -> Split:
        """Hold out each site's latest samples or, if the series is sorted by class, the latest of each class."""
        whole = self._take_end(reason, copies, times, by_class=False)
        if self._find_untrained(whole.is_test).any() or not self._tests_most_classes(whole.is_test):
            by_class = self._take_end(reason, copies, times, by_class=True)
            # A class that first occurs near the end must be trained on, which need not affect the other classes.
            is_test = np.where(self._find_untrained(whole.is_test), by_class.is_test, whole.is_test)
            is_usable = self._tests_most_classes(is_test) and self.has_usual_share(is_test)
            whole = replace(whole, is_test=is_test) if is_usable else by_class
        return self._keep_spare_units(whole)

    def has_usual_share(self, is_test: Array) -> bool:
        """Return whether a test set has about the size that was asked for."""
        return bool(MIN_SHARE <= round(is_test.mean() / self.fraction, 9) <= MAX_SHARE)

    def _tests_most_classes(self, is_test: Array) -> bool:
        """Return whether a test set has several classes, which account for most samples. A regression has one."""
        tested = np.unique(self.classes[is_test])
        return len(tested) > min(1, self.classes.max()) and bool(np.isin(self.classes, tested).mean() > 0.5)

    def _describe_copies(self, is_test: Array, copies: Array) -> Split:
        rule = f"{self.fraction:.0%} of the distinct samples, drawn at random; {_COPIES}"
        return self._keep_spare_units(Split(is_test, rule, copies))

    def _keep_spare_units(self, split: Split) -> Split:
        """Let tuning draw single samples if it would have no unit left, as it keeps one of each class or site."""
        assert split.units is not None
        has_spare_units = len(np.unique(split.units[~split.is_test])) > max(self.sites.max(), self.classes.max()) + 1
        return split if has_spare_units else replace(split, units=None)

    def _take_end(self, reason: str, copies: Array | None, times: Array | None = None, *, by_class: bool) -> Split:
        """Hold out the end of each site's series, or of each class in it. Samples of one time stay together."""
        size = len(self.sites)
        times = np.arange(size) if times is None else times
        keys = self.sites * (self.classes.max() + 1) + self.classes if by_class else self.sites
        is_test, blocks = np.zeros(size, bool), np.zeros(size, np.int64)
        for number, unordered in enumerate(_list_rows(keys)):
            rows = unordered[np.argsort(times[unordered], kind="stable")]
            if len(cuts := np.flatnonzero(np.diff(times[rows])) + 1):
                wanted = len(rows) - _count_test_rows(len(rows), self.fraction, minimum=1)
                is_test[rows[cuts[np.abs(cuts - wanted).argmin()] :]] = True
            blocks[rows] = NUM_BLOCKS * number + NUM_BLOCKS * np.arange(len(rows)) // len(rows)
        if copies is not None:
            is_test &= ~np.isin(copies, copies[~is_test])
        rule = f"the last {self.fraction:.0%} of the samples{' of each class' if by_class else ''}, {reason}"
        return Split(is_test, rule, blocks, is_structured=True)

    def _draw_best(self, units: Array, *, is_bounded: bool = False) -> Array:
        """Return the first draw with every class in both sets, or else the best. A class of one unit is not tested."""
        is_testable = np.bincount(self.classes, units != pick_partners(self.classes, units)) > 0
        best, fewest = np.zeros(len(units), bool), (True, True, np.inf)
        for is_test in self._iter_draws(units):
            num_untested = int((np.bincount(self.classes, is_test) == 0)[is_testable].sum())
            is_invalid = bool(self._find_untrained(is_test).any() or not is_test.any())
            faults = is_invalid, is_bounded and not self.has_usual_share(is_test), num_untested
            if not any(faults):
                return is_test
            if faults < fewest:
                best, fewest = is_test, faults
        return best

    def _iter_draws(self, units: Array) -> Iterator[Array]:
        """Yield the plain draws first, so that a test set changes only if it must."""
        yield self._draw(units)
        if units.max() + 1 < len(units):
            yield from (self._draw(units, seed, minimum=1) for seed in range(MAX_DRAWS))
        yield from (self._draw_by_class(units, seed) for seed in range(MAX_DRAWS))

    def _draw_by_class(self, units: Array, seed: int) -> Array:
        """Hold out evenly spaced units of a random order by site and class, and then complete both sets."""
        rng = np.random.default_rng(seed)
        first = np.unique(units, return_index=True)[1]
        order = np.lexsort((rng.random(len(first)), self.classes[first], self.sites[first]))
        is_held_out = np.zeros(len(first), bool)
        is_held_out[order] = np.diff(np.floor(self.fraction * np.arange(len(first) + 1) + rng.random())) > 0
        for rows in _list_rows(self.classes):
            if not is_held_out[units[rows]].any():
                is_held_out[rng.choice(units[rows])] = True
        for rows in _list_rows(self.sites) + _list_rows(self.classes):
            if is_held_out[units[rows]].all():
                is_held_out[rng.choice(units[rows])] = False
        is_test: Array = is_held_out[units]
        return is_test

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

    def _is_complete(self, is_test: Array) -> bool:
        """Return whether both sets have every class and site. One with under three samples need not be tested."""
        for keys in (self.sites, self.classes):
            sizes = np.bincount(keys)
            if (np.bincount(keys, is_test) == 0)[sizes > 2].any():
                return False
        return bool(is_test.any()) and not self._find_untrained(is_test).any()

    def _find_untrained(self, is_test: Array) -> Array:
        """Return the mask of the samples that have a class or a site that no training sample has."""
        is_untrained = np.zeros(len(is_test), bool)
        for keys in (self.sites, self.classes):
            is_untrained |= (np.bincount(keys, ~is_test) == 0)[keys]
        return is_untrained

    def _complete_training(self, is_test: Array, units: Array) -> Array:
        """Return the mask of the test samples without the units that training needs."""
        remaining: Array = is_test & ~np.isin(units, units[self._find_untrained(is_test)])
        return remaining
