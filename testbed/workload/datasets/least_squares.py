"""Least squares with a known optimum, generated from a fixed seed, to measure how far from it an algorithm ends.

The best weights are w* = (1, ..., 1), the best bias is 0, and the test loss of a linear model (`softmax`) is exactly
the excess of its training loss over the minimum:

    F(w, b) - F(w*, 0)  =  1/2 (w - w*)' H (w - w*) + 1/2 b^2          H = diag(1, ..., 1/100)

H is the matrix of second derivatives, so its condition number is 100, and full gradient steps converge for every
learning rate below 2. The samples come from 20 groups, whose own optima are scattered around w* and average to it.
Split by group, workers pull in different directions, as in the analyses of local steps (Karimireddy et al.: SCAFFOLD,
2020); split iid, they do not.

All of this is exact, not only in expectation: in each group, features and noise have mean 0 and zero correlation.
"""

from __future__ import annotations

import numpy as np
import numpy.typing as npt

from testbed.workload.datasets.base import Data

FEATURES = 20
GROUPS = 20
EACH = 500
"""training samples of each group."""
TESTED = 1_000
CONDITION = 100.0
NOISE = 0.5
"""standard deviation of the label noise."""
SPREAD = 0.5
"""standard deviation of the groups' best weights around the common ones, which are 1."""

Numbers = npt.NDArray[np.float64]


def linear() -> Data:
    """10,000 samples for training, and 1,000 for testing without label noise."""
    rng = np.random.default_rng(0)
    offsets = rng.standard_normal((GROUPS, 1, FEATURES))
    best = 1 + SPREAD * (offsets - offsets.mean(axis=0))
    inputs, noise = _uncorrelated(rng, GROUPS, EACH)
    labels = (inputs * best).sum(axis=2) + NOISE * noise
    tested = _uncorrelated(rng, 1, TESTED)[0][0]
    return Data(
        inputs.reshape(-1, FEATURES).astype(np.float32), labels.ravel().astype(np.float32),
        tested.astype(np.float32), tested.sum(axis=1).astype(np.float32),
        train_groups=np.repeat(np.arange(GROUPS, dtype=np.int32), EACH),
        true_labels=inputs.sum(axis=2).ravel().astype(np.float32),
    )  # fmt: skip


def _uncorrelated(rng: np.random.Generator, groups: int, samples: int) -> tuple[Numbers, Numbers]:
    """Features, groups x samples x FEATURES, whose mean squares fall from 1 to 1/CONDITION; and noise of mean square 1.

    Gram-Schmidt is written out, as the last digits from a linear algebra library depend on its number of threads.
    """
    columns = rng.standard_normal((FEATURES + 2, groups, samples))
    columns[0] = 1  # so that all others have mean 0
    for number, column in enumerate(columns):
        earlier = columns[:number]
        column -= (earlier * (earlier * column).mean(axis=2, keepdims=True)).sum(axis=0)
        column /= np.sqrt((column**2).mean(axis=1, keepdims=True))
    scales = np.geomspace(1, CONDITION**-0.5, FEATURES)
    return np.moveaxis(columns[1:-1], 0, 2) * scales, columns[-1]
