"""Tests for final evaluation and early stopping, on both engines."""

import pandas as pd
import pytest

from testbed.engines.sim.engine import SimEngine
from testbed.record.run_dir import RunDir
from testbed.spec.horizon import Horizon
from testbed.spec.run import Compute
from tests.support.small_runs import make_small_run, run_virtual

pytestmark = pytest.mark.exhaustive


@pytest.fixture(params=["sim", "virtual"])
def run_metrics(request, kernel, tmp_path):
    def run_metrics(algorithm, horizon):
        run = make_small_run(algorithm, horizon=horizon, compute=Compute(0.1, (1.0,) * 3), engine=request.param)
        run_dir = RunDir.for_run(tmp_path, run)
        if request.param == "sim":
            SimEngine(lambda progress: None).run([(run, run_dir)])
        else:
            run_virtual(kernel, tmp_path, [run])
        assert run_dir.failure is None
        return pd.read_parquet(run_dir.table_path("metrics"))

    return run_metrics


@pytest.mark.parametrize(("algorithm", "steps"), [("fedavg", 30), ("allreduce", 3)])
def test_final_round_is_evaluated(run_metrics, algorithm, steps):
    initial, final = run_metrics(algorithm, Horizon(120, 60, 0.8, rounds=3)).itertuples()
    assert (initial.version, final.version, final.samples) == (0, 3, steps * 3 * 16)
    assert final.loss < initial.loss


def test_replicas_are_evaluated_at_horizon(run_metrics):
    metrics = run_metrics("local", Horizon(1.55, 1, 0.8))
    final = metrics[metrics["time"] > 1]
    assert list(final["node"]) == ["(mean)", "w1", "w2", "w3"]
    assert list(final["time"]) == pytest.approx([1.55] * 4)
    assert set(final["version"]) == {15}


@pytest.mark.parametrize("score", ["consensus", "workers"])
def test_stops_when_target_is_sustained(run_metrics, score):
    metrics = run_metrics("local", Horizon(200, 2, 0.85, until_target=True, score=score, sustain=3))
    assert not metrics.duplicated(["time", "node"]).any()
    assert (metrics["time"] == metrics["time"].max()).sum() == 4  # both final scores are known
    periodic = metrics[(metrics["time"] > 0) & (metrics["time"] % 2 == 0)]
    deciding = periodic[(periodic["node"] == "(mean)") == (score == "consensus")]
    hits = "".join("x" if accuracy >= 0.85 else "." for accuracy in deciding.groupby("time")["accuracy"].mean())
    assert hits.index("xxx") == len(hits) - 3
