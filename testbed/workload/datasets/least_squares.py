"""Synthetic least-squares problem with a known optimum, generated from a fixed seed.

The optimum is w* = (1, ..., 1) with zero bias. The test loss of a linear model (`softmax`) equals the suboptimality of
its training loss:

    F(w, b) - F(w*, 0)  =  1/2 (w - w*)' H (w - w*) + 1/2 b^2          H = diag(1, ..., 1/100)

The Hessian H has condition number 100, and gradient descent converges for any learning rate below 2. The samples form
20 groups whose local optima average to w*. Partitioning by group therefore causes client drift (Karimireddy et al.:
SCAFFOLD, 2020), whereas an IID partition does not.

These properties hold exactly, not just in expectation: within each group, features and noise have zero mean and are
uncorrelated.
"""

import numpy as np
import numpy.typing as npt

from testbed.workload.datasets.base import Dataset

NUM_FEATURES = 20
NUM_GROUPS = 20
GROUP_SIZE = 500
"""Training samples per group."""
TEST_SIZE = 1_000
CONDITION_NUMBER = 100.0
NOISE_STD = 0.5
"""Standard deviation of the label noise."""
OPTIMUM_STD = 0.5
"""Standard deviation of the local optima around w*."""

FloatArray = npt.NDArray[np.float64]


def make_least_squares() -> Dataset:
    """Generate 10,000 noisy training samples and 1,000 noise-free test samples."""
    rng = np.random.default_rng(0)
    offsets = rng.standard_normal((NUM_GROUPS, 1, NUM_FEATURES))
    optima = 1 + OPTIMUM_STD * (offsets - offsets.mean(axis=0))
    inputs, noise = _sample_uncorrelated(rng, NUM_GROUPS, GROUP_SIZE)
    labels = (inputs * optima).sum(axis=2) + NOISE_STD * noise
    test_inputs = _sample_uncorrelated(rng, 1, TEST_SIZE)[0][0]
    return Dataset(
        inputs.reshape(-1, NUM_FEATURES).astype(np.float32), labels.ravel().astype(np.float32),
        test_inputs.astype(np.float32), test_inputs.sum(axis=1).astype(np.float32),
        train_groups=np.repeat(np.arange(NUM_GROUPS, dtype=np.int32), GROUP_SIZE),
        true_labels=inputs.sum(axis=2).ravel().astype(np.float32),
    )  # fmt: skip


def _sample_uncorrelated(rng: np.random.Generator, num_groups: int, group_size: int) -> tuple[FloatArray, FloatArray]:
    """Sample uncorrelated features of shape (groups, samples, NUM_FEATURES) and unit-variance noise.

    Feature variances decay from 1 to 1 / CONDITION_NUMBER. Gram-Schmidt is implemented explicitly because the rounding
    of linear algebra libraries depends on their thread count.
    """
    columns = rng.standard_normal((NUM_FEATURES + 2, num_groups, group_size))
    columns[0] = 1  # orthogonality to a constant column implies zero mean
    for index, column in enumerate(columns):
        basis = columns[:index]
        column -= (basis * (basis * column).mean(axis=2, keepdims=True)).sum(axis=0)
        column /= np.sqrt((column**2).mean(axis=1, keepdims=True))
    scales = np.geomspace(1, CONDITION_NUMBER**-0.5, NUM_FEATURES)
    return np.moveaxis(columns[1:-1], 0, 2) * scales, columns[-1]
