"""Tests for round and sample limits on the virtual engine."""

from dataclasses import replace
from pathlib import Path

import pandas as pd
import pytest

from testbed.network.traffic import Traffic
from testbed.spec.horizon import Horizon
from tests.support.run_checks import ROUNDS, SAMPLES, assert_round_limit, assert_sample_limit
from tests.support.small_runs import run_virtual

pytestmark = pytest.mark.exhaustive


def test_stops_at_round_or_sample_limit(kernel: Path, tmp_path: Path) -> None:
    (rounds, samples), updates = run_virtual(kernel, tmp_path, [ROUNDS, SAMPLES])
    assert_round_limit(rounds)
    assert_sample_limit(samples)
    assert updates[-1].time < 100


@pytest.mark.parametrize("feature", ["traffic", "sdn"])
def test_limits_apply_with_cross_traffic_and_sdn(kernel: Path, tmp_path: Path, feature: str) -> None:
    network = replace(ROUNDS.network, forwarding="sdn")
    changes = {"traffic": (Traffic("w1", "w2", 1e5),)} if feature == "traffic" else {"network": network}
    target = replace(SAMPLES, seed=2, horizon=Horizon(3600, 0.5, 0.5, until_target=True))
    runs = [replace(run, **changes) for run in (ROUNDS, SAMPLES, target)]
    (rounds, samples, reached), _ = run_virtual(kernel, tmp_path, runs)
    assert_round_limit(rounds)
    assert_sample_limit(samples)
    assert reached.failure is None, reached.failure
    first_hit = pd.read_parquet(reached.table_path("metrics")).query("accuracy >= 0.5")["time"].min()
    ends = pd.read_parquet(reached.table_path("links")).groupby("port", observed=True)["time"].max()
    assert ends.nunique() == 1 and first_hit < ends.max() <= first_hit + 2
