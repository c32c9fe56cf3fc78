"""Tests for the robust aggregation rules."""

import numpy as np
import pytest
from scipy.stats import trim_mean

from testbed.api import AggregationOptions, coordinate_median, select_krum, trimmed_mean


def points(*values):
    return [np.array([value], np.float32) for value in values]


@pytest.mark.parametrize("size", [1, 2, 5, 10])
def test_median_and_trimmed_mean_match_numpy_and_scipy(size):
    vectors = list(np.random.default_rng(size).normal(size=(size, 50)).astype(np.float32))
    np.testing.assert_allclose(coordinate_median(vectors), np.median(vectors, axis=0), atol=1e-6)
    for trim in (0, 0.1, 0.25, 0.49):
        np.testing.assert_allclose(trimmed_mean(vectors, trim), trim_mean(vectors, trim), atol=1e-6)


def test_krum_ranks_by_distance_to_nearest_neighbours():
    # With n - f - 2 = 2 neighbours, the scores are 1 + 9, 1 + 4, 4 + 9, 16 + 36 and 93^2 + 97^2.
    vectors = points(0, 1, 3, 7, 100)
    assert [select_krum(vectors, 1, count) for count in (1, 2, 3)] == [[1], [0, 1], [0, 1, 2]]
    # With 3 neighbours, they start with 1 + 9 + 49, 1 + 4 + 36 and 4 + 9 + 16.
    assert select_krum(vectors, 0) == [2]


def test_multi_krum_weights_the_selected_vectors():
    options = AggregationOptions(aggregator="krum", krum_keep=2)
    assert options.aggregate(points(0, 1, 3, 7, 100), [1, 3, 1, 1, 1000]) == pytest.approx([0.75])


@pytest.mark.parametrize("outlier", [1e30, -np.inf, np.nan])
@pytest.mark.parametrize("aggregator", ["median", "trimmed_mean", "krum"])
def test_result_stays_within_the_range_of_honest_vectors(aggregator, outlier):
    honest = np.random.default_rng(0).normal(size=(8, 50)).astype(np.float32)
    vectors = [np.full(50, outlier, np.float32)] * 2 + list(honest)
    result = AggregationOptions(aggregator=aggregator).aggregate(vectors, [1000] * 2 + [1] * 8)
    assert (honest.min(axis=0) <= result).all() and (result <= honest.max(axis=0)).all()


@pytest.mark.parametrize("size", [1, 2, 3])
def test_krum_accepts_a_round_that_failures_have_shrunk(size):
    options = AggregationOptions(aggregator="krum", krum_faulty=3, krum_keep=5)
    assert options.aggregate(points(*[2] * size)) == pytest.approx([2])
