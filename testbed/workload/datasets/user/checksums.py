"""Checksums of a few samples, which show whether a loader returns the same ones in every call.

They are weighted sums rather than hashes, because another process or machine may round differently.
"""

import zlib
from collections.abc import Callable, Mapping
from typing import Any

import numpy as np

from testbed.usercode.errors import UserCodeError
from testbed.workload.datasets.base import Array
from testbed.workload.datasets.batches import map_leaves, open_objects, to_array
from testbed.workload.seeding import seed_global_rngs

type Read = Callable[[Array], tuple[Any, Any]]
"""Function that returns the inputs and the labels of some samples."""
NUM_BATCHES = 16
BATCH_SIZE = 2
TOLERANCE = 1e-3


def compute_checksums(read: Read, size: int) -> dict[str, tuple[float, ...]]:
    """Return checksums of the "labels" and the "inputs", unless those differ each time that they are read."""
    first = _read_checksums(read, size)
    second = _read_checksums(read, size)
    return {part: values for part, values in first.items() if values == second[part]}


def find_changed_part(read: Read, size: int, expected: Mapping[str, tuple[float, ...]]) -> str:
    """Return "labels" if those differ from their checksums, "inputs" if only those do, or else an empty string."""
    for part, values in _read_checksums(read, size).items():
        if part in expected and not np.allclose(values, expected[part], atol=TOLERANCE * max(map(abs, values))):
            return part
    return ""


def _read_checksums(read: Read, size: int) -> dict[str, tuple[float, ...]]:
    label_sums = []
    input_sums = []
    with seed_global_rngs(0):
        for indices in np.random.default_rng(0).integers(size, size=(NUM_BATCHES, BATCH_SIZE)):
            try:
                inputs, labels = read(indices)
            except UserCodeError:  # a training sample and a test sample may differ in type or shape
                inputs, labels = read(np.full_like(indices, indices[0]))
                with seed_global_rngs(0):  # leaves the later checksums unchanged
                    read(np.full_like(indices, indices[1]))  # raises if this sample is unreadable
            label_sums.append(_sum_values(labels))
            input_sums.append(_sum_values(inputs))
    return {"labels": tuple(label_sums), "inputs": tuple(input_sums)}


def _sum_values(value: Any) -> float:
    """Sum the numbers in a batch. Strings count only if there are none, as they may be the paths of temporary files."""
    leaves: list[Any] = []
    map_leaves(leaves.append, open_objects(value))
    arrays = [array for array in map(to_array, leaves) if array is not None]
    if not arrays:
        arrays = [np.array([zlib.crc32(ascii(leaf).encode()) for leaf in leaves if isinstance(leaf, str)])]
    finite = (array[np.isfinite(array)] for array in arrays)
    return float(sum((values * np.linspace(1, 2, len(values))).sum() for values in finite))
