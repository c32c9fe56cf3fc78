"""Runs and assertions shared by the tests of the sim and virtual engines."""

import pandas as pd
import pytest

from testbed.record.progress import Progress
from testbed.record.run_dir import RunDir
from testbed.spec.horizon import Horizon
from testbed.spec.run import RunSpec
from tests.support.small_runs import make_small_run

ROUNDS = make_small_run("diloco", hyper={"local_steps": 5}, horizon=Horizon(3600, 3600, 0.8, rounds=3))
"""A run limited to three rounds. The slowest worker takes about 0.2 s per round."""


SAMPLES = make_small_run("asgd", horizon=Horizon(3600, 3600, 0.8, samples=1000))


def assert_sample_limit(run_dir: RunDir) -> None:
    """Assert that the run ended just after the step that reached 1,000 samples."""
    assert run_dir.failure is None, run_dir.failure
    spans = pd.read_parquet(run_dir.table_path("spans"))
    ends = spans[spans["phase"] == "compute"]["end"].sort_values().to_list()
    num_steps = -(-1000 // SAMPLES.workload.batch_size)
    end = pd.read_parquet(run_dir.table_path("links"))["time"].max()
    assert ends[num_steps - 1] < end < ends[num_steps - 1] + 0.1 < 100


def assert_round_limit(run_dir: RunDir) -> None:
    """Assert that the run ended within 0.1 s of the start of the fourth round."""
    assert run_dir.failure is None, run_dir.failure
    spans = pd.read_parquet(run_dir.table_path("spans"))
    starts = spans[spans["phase"] == "compute"].groupby("node")["start"]
    assert starts.size().to_list() == [4, 4, 4]
    end = pd.read_parquet(run_dir.table_path("links"))["time"].max()
    assert 0.005 < end - starts.max().min() < 0.1 < end < 10


def assert_progress_matches(run: RunSpec, run_dir: RunDir, last: Progress) -> None:
    """Assert that the reported samples and compute time cover exactly the completed steps."""
    assert run_dir.failure is None, run_dir.failure
    spans = pd.read_parquet(run_dir.table_path("spans"))
    steps = spans[spans["phase"] == "compute"]
    failure_times = {failure.host: failure.time for failure in run.failures}
    margin = 1e-6 if run.engine == "sim" else 1e-3
    slack = steps["node"].map(lambda node: failure_times.get(node, last.time)) - steps["end"]
    reported = steps["node"].map(last.samples) / run.workload.batch_size
    is_reported = steps.groupby("node")["end"].rank() <= reported
    assert is_reported[slack > margin].all() and not is_reported[slack < -margin].any()
    completed = steps[is_reported]
    assert last.samples == (run.workload.batch_size * completed.groupby("node").size()).to_dict()
    utilisation = (completed["end"] - completed["start"]).groupby(completed["node"]).sum() / last.time
    assert last.computing == pytest.approx(utilisation.to_dict(), abs=1e-3)
    assert len(set(last.samples.values())) > 1 and len(last.fullest) == 3
