"""Tests for score curves, time to target and aggregation over seeds."""

import numpy as np
import pandas as pd
import pytest

from testbed.analysis.measures.curves import (
    add_bytes_sent,
    compute_mean_curve,
    compute_scores,
    compute_time_to_target,
    count_bytes_sent,
)
from testbed.record.tables import MEAN


def make_metrics(*rows: tuple[int, float, str, float], label: str = "a") -> pd.DataFrame:
    """Build a metrics frame from (seed, time, node, accuracy) rows, with increasing versions."""
    frame = pd.DataFrame(rows, columns=["seed", "time", "node", "accuracy"])
    return frame.assign(algorithm=label, version=range(len(frame)))


def test_time_to_target_is_first_crossing() -> None:
    steps = compute_scores(make_metrics((1, 10, "ps", 0.7), (1, 20, "ps", 0.8), (1, 30, "ps", 0.9)))
    times = compute_time_to_target(steps, 0.8, 120)
    assert times[["time", "reached"]].values.tolist() == [[20.0, True]]
    # Times are not interpolated.
    assert compute_time_to_target(steps, 0.75, 120)["time"].tolist() == [20.0]


def test_mean_model_supersedes_replicas() -> None:
    """Only w0 publishes before the mean model, and it is not evaluated again."""
    rows = make_metrics((1, 1, "w0", 0.5), (1, 2, MEAN, 0.8), (1, 3, MEAN, 0.9)).assign(version=[1, 1, 2])
    assert compute_scores(rows)["score"].tolist() == [0.5, 0.8, 0.9]


def test_later_dip_does_not_undo_crossing() -> None:
    steps = compute_scores(make_metrics((1, 10, "ps", 0.81), (1, 20, "ps", 0.5)))
    assert compute_time_to_target(steps, 0.8, 120)["time"].tolist() == [10.0]


def test_missed_target_is_censored_at_horizon() -> None:
    rows = make_metrics((1, 10, "ps", 0.7), (1, 121, "ps", 0.9))
    times = compute_time_to_target(compute_scores(rows, 120), 0.8, 120)
    assert times[["time", "reached"]].values.tolist() == [[120.0, False]]


def test_averages_scores_over_nodes() -> None:
    # w0 alone is at 0.8 after 10 s; the mean of both is (0.8 + 0.6) / 2, then (0.8 + 0.8) / 2.
    rows = make_metrics((1, 5, "w1", 0.6), (1, 10, "w0", 0.8), (1, 20, "w1", 0.8))
    steps = compute_scores(rows)
    assert steps["score"].tolist() == pytest.approx([0.6, 0.7, 0.8])
    assert compute_time_to_target(steps, 0.8, 120)["time"].tolist() == [20.0]


def test_initial_model_counts_until_node_publishes() -> None:
    # The monitor publishes only the initial model, so it is excluded from the mean.
    rows = make_metrics((1, 0, "monitor", 0.1), (1, 10, "w0", 0.8), (1, 20, "w1", 0.6))
    assert compute_scores(rows)["score"].tolist() == pytest.approx([0.1, (0.8 + 0.1) / 2, (0.8 + 0.6) / 2])
    assert compute_scores(make_metrics((1, 0, "monitor", 0.1)))["score"].tolist() == [0.1]  # no trained model


def test_later_version_wins_and_nan_scores_zero() -> None:
    rows = make_metrics((1, 5, "ps", 0.9), (1, 5, "ps", 0.2), (1, 6, "ps", float("nan")))
    assert compute_scores(rows)["score"].tolist() == [0.2, 0.0]


def test_mean_curve_forward_fills_once_all_seeds_start() -> None:
    rows = make_metrics((1, 10, "ps", 0.2), (1, 30, "ps", 0.6), (2, 20, "ps", 0.4))
    curve = compute_mean_curve(compute_scores(rows), np.array([0.0, 10.0, 20.0, 25.0, 30.0, 120.0]))
    assert curve["time"].tolist() == [20.0, 25.0, 30.0, 120.0]
    assert curve["mean"].tolist() == pytest.approx([0.3, 0.3, 0.5, 0.5])
    assert curve["low"].tolist() == pytest.approx([0.2, 0.2, 0.4, 0.4])
    assert curve["high"].tolist() == pytest.approx([0.4, 0.4, 0.6, 0.6])
    assert curve["seeds"].tolist() == [2] * 4


def test_default_grid_has_all_change_points() -> None:
    rows = make_metrics((1, 10, "ps", 0.2), (2, 5, "ps", 0.4), (2, 15, "ps", 0.6))
    assert compute_mean_curve(compute_scores(rows))["time"].tolist() == [10.0, 15.0]


def test_byte_count_includes_end_time() -> None:
    messages = pd.DataFrame({"sent": [30.0, 10.0, 20.0], "bytes": [4, 1, 2]})
    assert count_bytes_sent(messages, np.array([5.0, 10.0, 29.0, 30.0])).tolist() == [0, 1, 3, 7]
    steps = compute_scores(make_metrics((1, 10, "ps", 0.2), (1, 30, "ps", 0.6)))
    assert add_bytes_sent(steps, messages.assign(algorithm="a", seed=1))["sent"].tolist() == [1, 7]


def test_empty_metrics() -> None:
    steps = compute_scores(make_metrics())
    assert len(steps) == len(compute_time_to_target(steps, 0.8, 120)) == len(compute_mean_curve(steps)) == 0


def test_initial_models_of_several_workers_count_once() -> None:
    rows = [(0.0, "w1", 0, 0.1), (0.0, "w2", 0, 0.1), (1.0, "ps", 1, 0.6), (2.0, "ps", 2, 0.9)]
    metrics = pd.DataFrame(rows, columns=["time", "node", "version", "accuracy"]).assign(algorithm="a", seed=1)
    assert list(compute_scores(metrics)["score"]) == [0.1, 0.6, 0.9]
