"""Copies and overlapping windows among the samples of a loader that returns no test set."""

from collections.abc import Callable, Hashable
from typing import Any

import numpy as np

from testbed.usercode.errors import UserCodeError, format_call_error
from testbed.workload.datasets.base import TEST_FRACTION, Array
from testbed.workload.datasets.batches import map_leaves, open_objects, split_batch, to_array
from testbed.workload.datasets.user.containers import identify_samples
from testbed.workload.datasets.user.lazy import LazySource
from testbed.workload.datasets.user.likeness import are_smooth, are_windows, find_copies, number_values
from testbed.workload.datasets.user.split import Split, Splitter, join_units

MAX_PROBED, MAX_PROBED_BYTES = 8192, 200_000_000
"""Bounds on the samples that are compared first. All are read only if some of these are copies."""
MAX_FEATURES = 256
"""Number of values in a sample beyond which equal samples are no coincidence."""


class _Irregular(Exception):
    """The samples differ in size."""


class _Samples:
    """Reader of single samples, without their collate function."""

    def __init__(self, name: str, source: LazySource) -> None:
        self._name, self._source = name, source
        self.size = int(source.offsets[-1])
        self.width = len(self.read(0)[0])

    def read(self, index: int) -> tuple[Array, int, Hashable]:
        """Return the numbers in a sample's inputs, a digest of all its inputs, and its label if that is a class."""
        try:
            (sample,) = self._source.read_samples(np.array([index]))
        except (Exception, SystemExit) as error:
            raise UserCodeError(format_call_error(self._name, "reading a sample", error)) from error
        inputs, target = split_batch(open_objects(sample))
        is_plain = isinstance(sample, list) and all(np.isscalar(item) for item in sample)  # such as token IDs
        leaves: list[Any] = []
        map_leaves(leaves.append, sample if is_plain else inputs)
        arrays = [to_array(np.asarray(leaf) if np.isscalar(leaf) else leaf) for leaf in leaves]
        contents = [
            array.tobytes() if array is not None else leaf if isinstance(leaf, (str, bytes)) else repr(leaf)
            for leaf, array in zip(leaves, arrays, strict=True)
        ]
        if any(array is None and " at 0x" in str(leaf) for leaf, array in zip(leaves, arrays, strict=True)):
            contents.append(str(index))  # an address may be used again, and says nothing about the content
        numbers = np.concatenate([np.empty(0), *(array.ravel() for array in arrays if array is not None)])
        has_text = any(isinstance(leaf, (str, bytes)) for leaf in leaves)
        return numbers[: 0 if has_text else None].astype(np.float32), hash(tuple(contents)), _to_class(target)

    def read_rows(self, indices: Array) -> tuple[Array, Array]:
        """Return some samples as rows of features, and a digest of each class."""
        rows, _, classes = zip(*map(self.read, indices), strict=True)
        if any(len(row) != self.width for row in rows):
            raise _Irregular
        return np.stack(rows), np.array(list(map(hash, classes)))

    def compare(self, indices: Array) -> Array | None:
        """Return `find_copies` for some samples."""
        digests, rows = [], []
        for index in indices:
            try:
                row, digest, _ = self.read(index)
            except UserCodeError:  # it fails the run that trains on it, but not the choice of a split
                row, digest = np.empty(0), hash(("unreadable", index))
            digests.append(digest)
            if 0 < len(row) == self.width <= MAX_FEATURES:
                rows.append(row)
        return find_copies(np.array(digests), np.stack(rows) if len(rows) == len(indices) else None)


def _to_class(target: Any) -> Hashable:
    """Return a label that may be a class, or None for a quantity."""
    if isinstance(target, str):
        return target
    array = to_array(np.asarray(target) if np.isscalar(target) else target)
    return None if array is None or array.size != 1 or array.item() % 1 else array.item()


def choose_split(name: str, source: LazySource, read_classes: Callable[[], Array]) -> Split | None:
    """Return a split that keeps copies and overlapping windows on one side, or None if there are neither.

    `read_classes` returns the class of every sample, which may take a pass over the dataset.
    """
    samples = _Samples(name, source)
    sites = source.find_parts(np.arange(samples.size))
    if (groups := source.options.get("train_groups")) is not None:
        sites = number_values(np.array(np.asarray(groups).tolist()).ravel())
    copies = _find_copies(samples, source)
    try:
        tests = (are_windows, are_smooth) if samples.width else ()
        has_windows = any(test(samples.read_rows, sites, samples.width) for test in tests)
    except _Irregular, UserCodeError:
        has_windows = False
    if copies is None and not has_windows:
        return None
    try:
        classes = number_values(read_classes())
    except UserCodeError:  # an unreadable sample
        classes = np.zeros(samples.size, dtype=np.int64)
    return Splitter(sites, classes, TEST_FRACTION).choose(copies, is_series=has_windows)


def _find_copies(samples: _Samples, source: LazySource) -> Array | None:
    """Find copies by their content, and by their origin, which also shows them behind random transforms."""
    count = min(MAX_PROBED, max(64, MAX_PROBED_BYTES // (4 * samples.width + 1)))
    copies = None
    if samples.size <= count or samples.compare(np.random.default_rng(0).permutation(samples.size)[:count]) is not None:
        copies = samples.compare(np.arange(samples.size))
    known: dict[Hashable, int] = {}
    origins = np.concatenate([identify_samples(part.dataset, known) for part in source.parts])
    if len(origins) != samples.size or (repeats := find_copies(origins)) is None:
        return copies
    return join_units(repeats, copies)
