"""Detection of samples that must not be split between training and testing: copies, visits and windows of a series."""

import math
from collections import Counter
from collections.abc import Callable
from functools import cached_property

import numpy as np

from testbed.workload.datasets.base import Array
from testbed.workload.datasets.user.leakage import MIN_VALUES, PROFILE_SIZE

MAX_COPY_FRACTION = 0.1
"""Fraction of the samples above which equal ones are a common value, such as all zeros, rather than copies."""
MAX_EXPECTED = 0.5
"""Number of equal rows that chance must be expected to produce for a row's equals to be no evidence of copying."""
DEPENDENCE = 4
"""Factor by which dependent features may make coincidences more frequent than estimated."""
SIGNIFICANCE = 1e-3
MAX_PAIRS, MIN_PAIRS = 4096, 20
"""Bounds on the number of pairs of rows that are compared."""
NUM_STARTS, MAX_PROBED_VALUES = 256, 2_000_000
"""Bounds on the samples that are compared with their successors."""
NUM_PROBES = 32
"""Number of features whose values are sought in the previous sample."""
MIN_SHARED = 0.2
"""Fraction of its features that a window must share with the previous one."""
MIN_NEARER = 0.7
"""Fraction of the rows of a series that are nearer to the next one. It means steps of half the size, if normal."""
MAX_LEVELS = 12
"""Number of values up to which a sorted column is a factor of a design, rather than a date."""
LAG = 20
"""Distance of the samples with which neighbours are compared. Sorted rows are about as alike at this distance."""
type SampleReader = Callable[[Array], tuple[Array, Array]]
"""Function that returns some samples as rows of features, and their classes."""


def number_values(values: Array) -> Array:
    """Number the distinct values in the order of their first occurrence."""
    _, first, inverse = np.unique(values, return_index=True, return_inverse=True)
    numbers: Array = np.argsort(np.argsort(first))[inverse]
    return numbers


def hash_rows(rows: Array) -> Array:
    """Return a digest of each row of single-precision numbers: the sum of their bits, times random factors."""
    factors = np.random.default_rng(0).integers(2**64, size=rows.shape[1], dtype=np.uint64)
    digests: Array = np.einsum("ij,j->i", rows.astype(np.float32, copy=False).view(np.uint32), factors)
    return digests


def find_copies(digests: Array, inputs: Array | None = None) -> Array | None:
    """Return an ID for each sample that only its copies share, or None if there are no copies.

    Args:
        digests: A digest of each sample's inputs.
        inputs: A row of features for each sample, unless the samples are too large to coincide by chance.
    """
    if np.diff(np.sort(digests)).all():
        return None
    _, first, inverse, counts = np.unique(digests, return_index=True, return_inverse=True, return_counts=True)
    is_eligible = counts <= max(MIN_VALUES, MAX_COPY_FRACTION * len(digests))
    if inputs is not None:
        expected = _estimate_coincidences(inputs, first, counts)
        is_rare = is_eligible & (expected < MAX_EXPECTED)  # if these were copied, so may any row have been
        mean = DEPENDENCE * expected[is_rare].sum() / 2  # a pair involves two rows
        if _bound_poisson_tail(int((counts[is_rare] > 1).sum()), mean) > SIGNIFICANCE:
            return None
    if not (is_copied := is_eligible & (counts > 1)).any():
        return None
    return number_values(np.where(is_copied[inverse], first[inverse], np.arange(len(digests))))


def _estimate_coincidences(inputs: Array, rows: Array, counts: Array) -> Array:
    """Return how many rows chance would make equal to each of the distinct `rows`, which occur `counts` times.

    This is the larger of two estimates: that all features are independent, and that their two halves are.
    """

    def count_equal(values: Array) -> Array:
        _, inverse, sizes = np.unique(values, return_inverse=True, return_counts=True)
        equal: Array = sizes[inverse[rows]]
        return equal

    expected = np.full(len(rows), float(len(inputs)))
    for column in inputs.T:
        expected *= count_equal(column) / len(inputs)
        if expected.sum() < SIGNIFICANCE**2:
            break
    left, right = (count_equal(hash_rows(half)) - counts for half in np.array_split(inputs, 2, axis=1))
    by_halves: Array = left * right / (1 + len(inputs) - counts - left - right)
    return np.asarray(np.maximum(expected, by_halves))


def _bound_poisson_tail(count: int, mean: float) -> float:
    """Return Chernoff's bound on the probability of at least `count` events."""
    if count <= mean:
        return 1.0
    return math.exp(count - mean + count * math.log(mean / count)) if mean else 0.0


class Likeness:
    """Comparison of a table's rows within and between units, such as patients."""

    def __init__(self, inputs: Array, widths: Array, sites: Array, labels: Array, *, has_classes: bool) -> None:
        """`widths` holds the number of features that each column of `inputs` is encoded as."""
        step = math.ceil(len(widths) / PROFILE_SIZE)
        self._inputs, self._widths = inputs[:, ::step], widths[::step]
        self._sites, self._labels, self._has_classes = sites, labels, has_classes

    @cached_property
    def _shuffled(self) -> Array:
        return np.random.default_rng(0).permutation(len(self._sites))

    @cached_property
    def _peers(self) -> Array:
        """Pairs of rows with the same site, and the same class or the nearest target."""
        order = self._shuffled[np.lexsort((self._labels[self._shuffled], self._sites[self._shuffled]))]
        pairs = _pair_neighbours(order, self._sites)
        return pairs[:, np.equal(*self._labels[pairs])] if self._has_classes else pairs

    def has_similar_rows(self, units: Array) -> bool:
        """Return whether the units explain most of the variance of most features, and not by the site or the label."""
        sizes = np.bincount(units)
        if (sizes > 1).sum() < MIN_VALUES or (sizes[units] > 1).mean() < 0.1:
            return False
        peers = self._peers[:, np.not_equal(*units[self._peers])]
        if peers.shape[1] < MIN_VALUES:
            return False
        total = self._measure(np.stack([self._shuffled[:-1], self._shuffled[1:]]))
        between = self._measure(peers)
        if not (varies := between > 0).any():
            return False
        for keys in (units, units * (self._sites.max() + 1) + self._sites):  # each site may count from 1
            pairs = _pair_neighbours(self._shuffled[np.argsort(keys[self._shuffled], kind="stable")], keys)
            if pairs.shape[1] >= MIN_VALUES:
                within = self._measure(pairs)[varies]
                is_explained = (within < 0.5 * total[varies]) & (within < 0.75 * between[varies])
                if max(is_explained.mean(), np.average(is_explained, weights=self._widths[varies])) >= 0.5:
                    return True
        return False

    def _measure(self, pairs: Array) -> Array:
        """Return each feature's mean squared difference between pairs of rows."""
        first, second = self._inputs[pairs[:, :: math.ceil(pairs.shape[1] / MAX_PAIRS)]]
        squares = np.square(first - second, dtype=np.float64)
        means: Array = np.nansum(squares, axis=0) / np.isfinite(squares).sum(axis=0).clip(1)
        return means


def _pair_neighbours(order: Array, keys: Array) -> Array:
    """Return the rows that are adjacent in `order` and have equal keys, with one pair in each column."""
    pairs = np.stack([order[:-1], order[1:]])
    return pairs[:, np.equal(*keys[pairs])]


def is_arranged(inputs: Array, targets: Array | None, sites: Array) -> bool:
    """Return whether the largest site's rows are sorted by their regression target, or by a factor of a design."""
    rows = np.flatnonzero(sites == np.bincount(sites).argmax())
    if len(rows) < MIN_PAIRS:
        return False
    if targets is not None and _is_monotonic(targets[rows]):
        return True
    first, second, last = inputs[rows[[0, 1, -1]]]
    for index in np.flatnonzero((first == second) & (first != last)):
        if _is_monotonic(column := inputs[rows, index]):
            sizes = np.unique(column, return_counts=True)[1]
            if len(sizes) <= MAX_LEVELS and sizes.min() == sizes.max():
                return True
    return False


def _is_monotonic(values: Array) -> bool:
    steps = np.diff(values)
    return bool((steps >= 0).all() or (steps <= 0).all())


def are_windows(read: SampleReader, sites: Array, width: int) -> bool:
    """Return whether each site's consecutive samples, of `width` features, are overlapping windows of a series."""
    rows = _draw_rows(sites, width, steps=(0, 1))
    return rows.shape[1] >= MIN_PAIRS and _are_shifted(read(rows[0])[0], read(rows[1])[0])


def are_smooth(read: SampleReader, sites: Array, width: int) -> bool:
    """Return whether each site's consecutive samples change as slowly as the summaries of overlapping windows."""
    rows = _draw_rows(sites, width, steps=(0, 1, LAG))
    if rows.shape[1] < MIN_PAIRS:
        return False
    (first, classes), (near, near_classes), (far, far_classes) = map(read, rows)
    is_fair = (near_classes == classes) == (far_classes == classes)  # or sorting by class would count
    columns = slice(None, None, math.ceil(width / PROFILE_SIZE))
    first, near, far = (values[is_fair, columns] for values in (first, near, far))
    return _are_nearer(first, near, far, sites[rows[0]][is_fair])


def _draw_rows(sites: Array, width: int, steps: tuple[int, ...]) -> Array:
    """Return random samples and their successors at the same site, with a row for each of the ascending `steps`."""
    order = np.argsort(sites, kind="stable")
    count = min(NUM_STARTS, max(2 * MIN_PAIRS, MAX_PROBED_VALUES // width))
    starts = np.flatnonzero(sites[order[: -steps[-1]]] == sites[order[steps[-1] :]])
    starts = np.sort(np.random.default_rng(0).permutation(starts)[:count])
    return np.stack([order[starts + step] for step in steps])


def has_lag(rows: Array) -> bool:
    """Return whether one column of some consecutive rows is an exact copy of another, one row later."""
    earlier = {column[:-1].tobytes() for column in rows.T}
    lags = (column for column in rows.T if column[1:].tobytes() in earlier)
    return any(len(np.unique(column)) >= MIN_VALUES and not _is_monotonic(column[1:]) for column in lags)


def _are_nearer(first: Array, near: Array, far: Array, sites: Array) -> bool:
    """Return whether most features are nearer to those of the next row than to those of a later one (a sign test)."""
    if len(first) < MIN_PAIRS:
        return False
    is_sorted = np.abs(np.sign(near - first).mean(axis=0)) > 0.8
    is_sorted |= _follows_order(first[sites == np.bincount(sites).argmax()])
    is_informative = ((near != first).mean(axis=0) > 0.5) & ~is_sorted
    is_nearer = np.abs(near - first) < np.abs(far - first)
    is_smooth = is_nearer.mean(axis=0) > max(MIN_NEARER, 0.5 + 2 / math.sqrt(len(first)))  # four standard errors
    return bool(is_informative.sum() >= 3 and is_smooth[is_informative].mean() > 0.5)


def _follows_order(rows: Array) -> Array:
    """Return the mask of the features that rise or fall from the first row to the last, as in a sorted table."""
    ranks = _standardise(np.argsort(np.argsort(rows, axis=0), axis=0))
    correlations: Array = _standardise(np.arange(len(rows))) @ ranks / len(rows)
    return np.abs(correlations) > 0.9


def _are_shifted(previous: Array, following: Array) -> bool:
    """Return whether many features of each row repeat other features of the previous row, perhaps rescaled."""
    varying = np.flatnonzero((following != following[0]).any(axis=0))
    if not len(varying):
        return False
    probes = np.random.default_rng(0).permutation(varying)[:NUM_PROBES]
    correlations = _standardise(following[:, probes]).T @ _standardise(previous)
    correlations[np.arange(len(probes)), probes] = 0
    is_shared = np.zeros(len(probes), bool)
    for shift, _ in Counter(correlations.argmax(axis=1) - probes).most_common(3):
        sources = (probes + shift) % previous.shape[1]
        columns = following[:, probes], previous[:, sources], following[:, sources], previous[:, probes]
        spread = following[:, probes].std(axis=0, dtype=np.float64)
        is_shifted = np.zeros(len(probes), bool)
        for values, *others in ([column / spread for column in columns], map(_standardise, columns)):
            shifted, *unshifted = (np.quantile(np.abs(values - other), 0.8, axis=0) for other in others)
            is_shifted |= (shifted < 0.3) & (shifted < 0.5 * unshifted[0]) & (shifted < unshifted[1])
        is_shifted &= correlations[np.arange(len(probes)), sources] > 0.7 * len(previous)
        is_shared |= is_shifted
    num_patterns = len(np.unique(hash_rows(following[:, probes[is_shared]])))  # categories that take turns have few
    return bool(is_shared.mean() >= MIN_SHARED and num_patterns > len(following) / 4)


def _standardise(rows: Array) -> Array:
    centred = rows - rows.mean(axis=0, dtype=np.float64).astype(np.float32)
    with np.errstate(over="ignore"):
        deviations = centred.std(axis=0)
    standardised: Array = centred / np.where(deviations > 0, deviations, 1)
    return standardised
