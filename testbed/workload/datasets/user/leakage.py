"""Detection of data that inflates test scores: test samples in the training set, and features that number the rows."""

import math
from collections import Counter
from collections.abc import Hashable, Sequence

import numpy as np

from testbed.workload.datasets.base import Array, DataCaveat

MIN_OVERLAP = 0.01
"""Fraction of the test set that must occur in the training set for a caveat."""
MAX_CHANCE = 1e-4
"""Probability of a coincidental match below which every match is a copy."""
PROFILE_SIZE = 512
"""Number of samples, and of features, from which that probability is estimated."""
MIN_VALUES = 11
"""Minimum number of distinct values from which a pattern is inferred."""


def count_copies(train: Sequence[Hashable], test: Sequence[Hashable], inputs: Array | None = None) -> int:
    """Return the number of test samples that are also training samples, or 0 if coincidence explains them.

    Samples with a few discrete features coincide, and do so as often within the training set as across the sets.

    Args:
        train: A digest of each training sample.
        test: A digest of each test sample.
        inputs: Training inputs, which may show that samples are too varied to coincide.
    """
    counts = Counter(train)
    matches = sum(digest in counts for digest in test)
    if not matches or (inputs is not None and len(train) * _estimate_collision_rate(inputs) < MAX_CHANCE):
        return matches
    rate = sum(count for count in counts.values() if count > 1) / len(train)
    deviation = math.sqrt(rate * (1 - rate) * len(test) * (1 + 2 * len(test) / len(train)))
    return matches if matches > rate * len(test) + 4 * deviation + 1 else 0


def _estimate_collision_rate(inputs: Array) -> float:
    """Return the probability that two samples are equal if their features are independent.

    Features with few values are omitted, because they often encode one category together.
    """
    rows = inputs[:: math.ceil(len(inputs) / PROFILE_SIZE)]
    columns = rows.reshape(len(rows), -1).T
    counts = (np.unique(column, return_counts=True)[1] for column in columns[:: math.ceil(len(columns) / PROFILE_SIZE)])
    return math.prod(float(np.square(count / len(rows)).sum()) for count in counts if len(count) >= MIN_VALUES)


def describe_overlap(num_copies: int, num_tested: int, *, partial: bool = False) -> list[DataCaveat]:
    """Return a caveat if enough test samples are training samples. `partial` means that only some were compared."""
    if num_copies < MIN_OVERLAP * num_tested:
        return []
    extent = f"{num_copies:,} of {num_tested:,} {'inspected ' if partial else ''}test samples"
    return [(f"{extent} also occur in the training data, which inflates the scores", "remove them from one set")]


def is_row_number(column: Array, *, allow_gaps: bool = False) -> bool:
    """Return whether a feature consists of distinct integers that are nearly consecutive, or ascend with small gaps."""
    column = column[~np.isnan(column)]
    if len(column) < MIN_VALUES or (column != column.round()).any():
        return False
    max_span = len(column) * (10 if (np.diff(column) > 0).all() else 1.5)
    return bool(allow_gaps or np.ptp(column) < max_span) and len(np.unique(column)) == len(column)


def find_row_numbers(train: Array, test: Array) -> list[DataCaveat]:
    """Return a caveat for the first feature of two-dimensional float inputs that is a row number, if any."""
    if train.ndim != 2 or train.dtype.kind != "f":
        return []
    head = train[:MIN_VALUES]
    for index in np.flatnonzero((head == head.round()).all(0) & np.diff(np.sort(head, 0), axis=0).all(0)):
        if is_row_number(train[:, index]) or is_row_number(np.concatenate([train[:, index], test[:, index]])):
            text = f"the feature inputs[:, {index}] looks like a row number, which may reveal the label"
            return [(text, "remove it from the inputs")]
    return []
