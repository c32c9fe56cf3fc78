"""Handwritten digits dataset for the example programs."""

import numpy as np
from sklearn.datasets import load_digits


def load_shard(rank: int, world_size: int) -> tuple[np.ndarray, np.ndarray]:
    """Return a worker's shard of the training images and labels."""
    images, labels, is_test = _load()
    return images[~is_test][rank::world_size], labels[~is_test][rank::world_size]


def load_test_set() -> tuple[np.ndarray, np.ndarray]:
    """Return the held-out images and labels (every fifth sample)."""
    images, labels, is_test = _load()
    return images[is_test], labels[is_test]


def _load() -> tuple[np.ndarray, np.ndarray, np.ndarray]:
    images, labels = load_digits(return_X_y=True)
    return (images.astype(np.float32) / 16 - 0.3) / 0.4, labels, np.arange(len(labels)) % 5 == 4
