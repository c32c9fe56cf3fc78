"""Measured label skew between workers, and its expected value for a Dirichlet partition.

The Dirichlet distribution assumes unlimited data. With few workers, a class can be exhausted before all quotas are met.
The remainder is filled from other classes, so the measured skew is lower than the concentration parameter implies.
"""

import numpy as np
import numpy.typing as npt
import pandas as pd
lazy from scipy.special import betaln, xlogy

from testbed.spec.run import Partition

FloatArray = npt.NDArray[np.float64]
MIN_SKEW_RATIO = 0.95
"""Minimum ratio of measured to expected skew that is reported as matching."""


def describe_skew(class_counts: pd.DataFrame, partition: Partition) -> str:
    """Describe the skew of a class-by-worker table of sample counts. Return an empty string for a single class."""
    if len(class_counts) < 2:
        return ""
    skew = compute_label_skew(class_counts)
    text = f"Label skew: {skew:.0%} (mean total variation distance from the global class distribution)"
    if isinstance(partition, str) or "dirichlet" not in partition:
        return f"{text}."
    alpha = partition["dirichlet"]
    expected = compute_expected_skew(alpha, class_counts.sum(axis=1).to_numpy(np.float64))
    if skew >= MIN_SKEW_RATIO * expected:
        return f"{text}, as expected for Dirichlet {alpha:g}."
    return f"{text}. With many workers, Dirichlet {alpha:g} gives {expected:.0%}."


def compute_label_skew(class_counts: pd.DataFrame) -> float:
    """Return the mean total variation distance between the per-worker and global class distributions."""
    counts = class_counts.fillna(0).to_numpy(np.float64)
    counts = counts[:, counts.sum(axis=0) > 0]
    overall = counts.sum(axis=1, keepdims=True) / counts.sum()
    return float(np.clip(counts / counts.sum(axis=0) - overall, 0, None).sum(axis=0).mean())


def compute_expected_skew(alpha: float, totals: FloatArray) -> float:
    """Return the expected label skew for independent Dirichlet draws, given the sample count of each class.

    Each class proportion follows a Beta(a, b) distribution, whose mean absolute deviation has a closed form.
    """
    totals = totals[totals > 0]
    a = alpha * totals / totals.mean()
    b = a.sum() - a
    deviations = 2 * np.exp(xlogy(a, a) + xlogy(b, b) - xlogy(a + b + 1, a + b) - betaln(a, b))
    return float(deviations.sum() / 2)
