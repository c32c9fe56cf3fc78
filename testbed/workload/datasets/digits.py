"""The small data set of digits that comes with scikit-learn."""

from __future__ import annotations

from importlib.util import find_spec
from pathlib import Path

import numpy as np

from testbed.workload.datasets.base import Array, Data


def digits() -> Data:
    """Optical digits of 8 x 8, 1,797 of them (UCI), from scikit-learn; every fifth is for testing."""
    table = _table()
    images, labels = table[:, :-1].reshape(-1, 8, 8), np.ascontiguousarray(table[:, -1])
    test = np.arange(len(labels)) % 5 == 4
    scaled = images[~test] / 16
    return Data(
        images[~test], labels[~test], images[test], labels[test],
        scale=16, mean=(float(scaled.mean()),), deviation=(float(scaled.std()),),
    )  # fmt: skip


def _table() -> Array:
    """Rows of 64 pixels and a label, read directly from the package's file: importing it takes as long as a run."""
    package = find_spec("sklearn")
    if package is not None and package.origin is not None:
        file = Path(package.origin).parent / "datasets" / "data" / "digits.csv.gz"
        if file.exists():
            return np.loadtxt(file, np.uint8, delimiter=",")
    from sklearn.datasets import load_digits  # for versions that store the file elsewhere

    pixels, labels = load_digits(return_X_y=True)
    return np.column_stack([pixels, labels]).astype(np.uint8)
