"""How unequal workers' classes are, from amounts of which that can be counted."""

from __future__ import annotations

import numpy as np
import pandas as pd
import pytest

from testbed.analysis.measures.label_skew import dirichlet_skew, label_skew, skew_in_words
from testbed.workload.partition.non_iid import split


def held(*workers: list[int]) -> pd.DataFrame:
    return pd.DataFrame(workers).T


def test_the_share_that_would_be_of_another_class() -> None:
    assert label_skew(held([10, 10], [10, 10])) == 0
    assert label_skew(held([20, 0], [0, 20])) == 0.5  # half of each worker's 20 is too much of its class
    # Of all 80 there are 20, 20, 40. The first has 20 of 40 in the first class, and 25 % of it is more than its share.
    assert label_skew(held([20, 10, 10], [0, 10, 30])) == 0.25


def test_a_dirichlet_number_means_what_sampling_finds() -> None:
    """Two classes and 1 draw a uniform share: the mean distance from a half is a quarter."""
    assert dirichlet_skew(1, np.array([50.0, 50.0])) == pytest.approx(0.25)
    drawn = np.random.default_rng(1).dirichlet(0.3 * np.array([0.5, 1.0, 1.5]), 200_000)
    expected = np.abs(drawn - np.array([1, 2, 3]) / 6).sum(axis=1).mean() / 2
    assert dirichlet_skew(0.3, np.array([10.0, 20.0, 30.0])) == pytest.approx(expected, rel=0.01)


def test_few_workers_are_told_that_they_are_more_alike() -> None:
    labels = np.repeat(np.arange(10, dtype=np.uint8), 600)

    def said(workers: int) -> str:
        parts = split({"dirichlet": 0.1}, labels, workers, 1)
        return skew_in_words(
            held(*(np.bincount(labels[part], minlength=10).tolist() for part in parts)), {"dirichlet": 0.1}
        )

    assert said(3).endswith("With many workers, Dirichlet 0.1 gives 71 %.")
    assert said(600).endswith("on average (total variation), as expected for Dirichlet 0.1.")


def test_other_partitions_are_only_measured() -> None:
    words = "A worker's classes differ from the overall distribution by 50 % on average (total variation)."
    assert skew_in_words(held([20, 0], [0, 20]), {"classes": 1}) == words
    assert skew_in_words(held([20], [20]), "iid") == ""
