"""The UCI handwritten digits dataset bundled with scikit-learn."""

from functools import cache
from importlib.util import find_spec
from pathlib import Path

import numpy as np

from testbed.workload.datasets.base import Array, Dataset


def load_uci_digits() -> Dataset:
    """Load the 1,797 images of 8 x 8 pixels, using every fifth one for testing."""
    table = _read_table()
    images, labels = table[:, :-1].reshape(-1, 8, 8), np.ascontiguousarray(table[:, -1])
    test = np.arange(len(labels)) % 5 == 4
    scaled = images[~test] / 16
    mean, std = (float(scaled.mean()),), (float(scaled.std()),)
    return Dataset(images[~test], labels[~test], images[test], labels[test], scale=16, mean=mean, std=std)


@cache
def _read_table() -> Array:
    """Read rows of 64 pixels and a label, avoiding the slow import of scikit-learn if possible."""
    package = find_spec("sklearn")
    if package is not None and package.origin is not None:
        file = Path(package.origin).parent / "datasets" / "data" / "digits.csv.gz"
        if file.exists():
            return np.loadtxt(file, np.uint8, delimiter=",")
    from sklearn.datasets import load_digits  # for versions that store the file elsewhere

    pixels, labels = load_digits(return_X_y=True)
    return np.column_stack([pixels, labels]).astype(np.uint8)
