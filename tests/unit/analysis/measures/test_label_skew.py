"""Tests for measured and expected label skew."""

import numpy as np
import pandas as pd
import pytest

from testbed.analysis.measures.label_skew import compute_expected_skew, compute_label_skew, describe_skew
from testbed.workload.partition.non_iid import split_samples


def make_counts(*workers: list[int]) -> pd.DataFrame:
    return pd.DataFrame(workers).T


def test_total_variation_distance() -> None:
    assert compute_label_skew(make_counts([10, 10], [10, 10])) == 0
    assert compute_label_skew(make_counts([20, 0], [0, 20])) == 0.5  # (1, 0) versus (0.5, 0.5)
    # The global distribution is (0.25, 0.25, 0.5), and each worker exceeds it by 0.25 in one class.
    assert compute_label_skew(make_counts([20, 10, 10], [0, 10, 30])) == 0.25


def test_expected_skew_matches_monte_carlo() -> None:
    """With two classes and alpha = 1, the proportion is uniform, so its mean distance from 1/2 is 1/4."""
    assert compute_expected_skew(1, np.array([50.0, 50.0])) == pytest.approx(0.25)
    samples = np.random.default_rng(1).dirichlet(0.3 * np.array([0.5, 1.0, 1.5]), 200_000)
    expected = np.abs(samples - np.array([1, 2, 3]) / 6).sum(axis=1).mean() / 2
    assert compute_expected_skew(0.3, np.array([10.0, 20.0, 30.0])) == pytest.approx(expected, rel=0.01)


def test_reports_reduced_skew_with_few_workers() -> None:
    labels = np.repeat(np.arange(10, dtype=np.uint8), 600)

    def describe(workers: int) -> str:
        parts = split_samples({"dirichlet": 0.1}, labels, workers, 1)
        return describe_skew(
            make_counts(*(np.bincount(labels[part], minlength=10).tolist() for part in parts)), {"dirichlet": 0.1}
        )

    assert describe(3).endswith("With many workers, Dirichlet 0.1 gives 71%.")
    assert describe(600).endswith("from the global class distribution), as expected for Dirichlet 0.1.")


def test_no_expected_skew_for_other_partitions() -> None:
    expected = "Label skew: 50% (mean total variation distance from the global class distribution)."
    assert describe_skew(make_counts([20, 0], [0, 20]), {"classes": 1}) == expected
    assert describe_skew(make_counts([20], [20]), "iid") == ""
