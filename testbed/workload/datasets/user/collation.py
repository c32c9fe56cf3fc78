"""Detection of collate functions that reorder or mix the samples of a batch, and the labels of such samples.

A batch that holds one sample twice has that sample's label, however it is sorted or mixed. A batch of one would fail
with a collate function that calls `squeeze` or pairs its samples.
"""

from collections.abc import Iterator
from copy import deepcopy
from typing import Any

import numpy as np

from testbed.usercode.errors import UserCodeError
from testbed.workload.datasets.base import Array
from testbed.workload.datasets.batches import map_leaves, to_array
from testbed.workload.datasets.labels import SUM_TOLERANCE
from testbed.workload.datasets.user.lazy import LazySource, read_batch
from testbed.workload.seeding import seed_global_rngs

SCAN_BATCH_SIZE = 16
NUM_PROBED = 256
NUM_SEEDS = 3
"""Number of seeds with which each batch is collated, since mixup may apply to only some batches."""
INPUTS, LABELS = 0, -1
"""Positions among the arrays of a batch."""
DECIMALS = 5
"""Precision of labels. Mixing a label with itself adds a rounding error."""


def mixes_samples(source: LazySource, indices: Array) -> bool:
    """Return whether the label at some position of a batch is not that of the sample at that position."""
    if not source.has_custom_collate(indices):
        return False
    probed = np.random.default_rng(0).permutation(indices)[:NUM_PROBED]
    num_batches = max(1, len(probed) // SCAN_BATCH_SIZE)
    batches = np.resize(probed, (num_batches, SCAN_BATCH_SIZE))
    try:
        with seed_global_rngs(0):
            moved = {part for index, batch in enumerate(batches) for part in _iter_moved_parts(source, batch, index)}
            return any(_belongs_to_sample(source, probed, part) for part in sorted(moved))
    except Exception, SystemExit:  # the runs may never form such a batch
        return False


def _iter_moved_parts(source: LazySource, indices: Array, batch_index: int) -> Iterator[int]:
    """Shuffle the samples of a batch, and yield `LABELS` or `INPUTS` if those are not shuffled in the same way."""
    samples = source.read_samples(indices)
    for seed in range(NUM_SEEDS * batch_index, NUM_SEEDS * (batch_index + 1)):
        order = np.random.default_rng(seed).permutation(len(samples))
        with seed_global_rngs(seed):
            original = _collate_arrays(source, samples, indices)
        with seed_global_rngs(seed):
            shuffled = _collate_arrays(source, [samples[position] for position in order], indices)
        if not _are_close(original[LABELS][order], shuffled[LABELS]):
            yield LABELS
        # If one class dominates, only the inputs show the order.
        expected = [row.tobytes() for row in original[INPUTS][order]]
        actual = [row.tobytes() for row in shuffled[INPUTS]]
        if actual != expected and sorted(actual) == sorted(expected):
            yield INPUTS


def _belongs_to_sample(source: LazySource, indices: Array, part: int) -> bool:
    """Return whether two copies of each sample get the same values. Random labels or positions do not."""
    pairs = (_collate_arrays(source, 2 * source.read_samples(row), row)[part] for row in indices.reshape(-1, 1))
    return all(_are_close(first, second) for first, second in pairs)


def _collate_arrays(source: LazySource, samples: list[Any], indices: Array) -> list[Array]:
    """Return the arrays of a batch that have a row per sample."""
    copies = [deepcopy(sample) for sample in samples]  # the collate function may change them
    leaves: list[Any] = []
    map_leaves(leaves.append, source.collate(copies, indices))
    arrays = [array for array in map(to_array, leaves) if array is not None]
    return [array for array in arrays if array.shape[:1] == (len(samples),)]


def _are_close(first: Array, second: Array) -> bool:
    return first.shape == second.shape and np.allclose(first, second, atol=10**-DECIMALS, equal_nan=True)


def needs_even_batches(source: LazySource, indices: Array) -> bool:
    """Return whether the collate function refuses an odd number of samples, as some implementations of mixup do."""
    return source.has_custom_collate(indices) and not _can_read(source, indices, 3) and _can_read(source, indices, 2)


def _can_read(source: LazySource, indices: Array, size: int) -> bool:
    try:
        with seed_global_rngs(0):
            source.read(np.resize(indices, size))
    except Exception, SystemExit:
        return False
    return True


def iter_batches(name: str, source: LazySource, indices: Array, seed: int = 0) -> Iterator[tuple[Any, Any]]:
    """Yield the inputs and the target of consecutive batches, with fixed seeds."""
    for start in range(0, len(indices), SCAN_BATCH_SIZE):
        with seed_global_rngs(seed + start):
            batch = _read_any_size(name, source, indices[start : start + SCAN_BATCH_SIZE])
        yield batch


def _read_any_size(name: str, source: LazySource, indices: Array) -> tuple[Any, Any]:
    """Read a batch. If the collate function refuses its odd size or squeezes it, the last sample is passed twice."""
    batch = None
    try:
        batch = read_batch(name, source, indices)
        if len(indices) > 1 or getattr(batch[1], "ndim", None) != 0:
            return batch
    except UserCodeError:
        if len(indices) % 2 == 0:
            raise
    inputs, target = read_batch(name, source, np.append(indices, indices[-1]))
    if isinstance(target, list | tuple) or getattr(target, "ndim", 0) > 0:
        return inputs, target[:-1]
    return batch or (inputs, target)


def read_own_labels(name: str, source: LazySource, indices: Array) -> list[Array]:
    """Return the label of each sample as a batch of one, although the collate function mixes samples."""
    labels = []
    with seed_global_rngs(0):
        for index in indices:
            try:
                _, target = read_batch(name, source, np.array([index, index]))
            except UserCodeError:  # the collate function may drop this sample, whose label then does not matter
                _, target = read_batch(name, source, np.array([index, index, indices[0], indices[-1]]))
            labels.append(_remove_smoothing(np.asarray(to_array(target))[:1]))
    if {label.ndim for label in labels} == {1, 2}:  # mixup turned only some batches into vectors
        vectors = np.eye(max(label.size for label in labels), dtype=np.float32)
        return [vectors[label] if label.ndim == 1 else label for label in labels]
    return labels


def _remove_smoothing(label: Array) -> Array:
    """Round a label, and make it one-hot if it gives all other classes the same smaller probability."""
    if label.dtype.kind != "f":
        return label
    label = label.round(DECIMALS)
    is_class: Array = label > label.min()
    is_distribution = label.min() >= 0 and abs(label.sum() - 1) <= SUM_TOLERANCE
    if label.size > 2 and is_distribution and is_class.sum() == 1:
        return is_class.astype(label.dtype)
    return label
