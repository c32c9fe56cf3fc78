"""Handwritten digits dataset for the example programs."""

from functools import cache
from importlib.util import find_spec
from pathlib import Path

import numpy as np


def load_shard(rank: int, world_size: int) -> tuple[np.ndarray, np.ndarray]:
    """Return a worker's shard of the training images and labels."""
    images, labels, is_test = _load()
    return images[~is_test][rank::world_size], labels[~is_test][rank::world_size]


def load_test_set() -> tuple[np.ndarray, np.ndarray]:
    """Return the held-out images and labels (every fifth sample)."""
    images, labels, is_test = _load()
    return images[is_test], labels[is_test]


@cache
def _load() -> tuple[np.ndarray, np.ndarray, np.ndarray]:
    package = find_spec("sklearn")  # importing sklearn would take longer than training
    table = np.loadtxt(Path(package.origin).parent / "datasets" / "data" / "digits.csv.gz", delimiter=",")
    images = table[:, :64]
    labels = table[:, 64].astype(int)
    return (images.astype(np.float32) / 16 - 0.3) / 0.4, labels, np.arange(len(labels)) % 5 == 4
