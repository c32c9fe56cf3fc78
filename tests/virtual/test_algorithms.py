"""Convergence and traffic of every algorithm with eight workers over real TCP."""

import dataclasses
from pathlib import Path

import pandas as pd
import pytest

from testbed.network.model import Channel
from testbed.node.algorithm_loader import list_algorithm_names
from testbed.record.run_dir import RunDir
from testbed.spec.horizon import Horizon
from testbed.spec.run import Compute, FidelityConfig, Jitter, Workload
from testbed.workload.layout import count_parameters
from tests.support.expected_traffic import assert_expected_traffic
from tests.support.heterogeneous import SETTINGS
from tests.support.small_runs import make_small_run, run_virtual, star

pytestmark = pytest.mark.exhaustive

NAMES = list_algorithm_names()
LINKS = [Channel(20e6, 0.005), Channel(20e6, 0.010), Channel(10e6, 0.010), Channel(5e6, 0.020)] * 2
FAST_LEARNERS = {
    "adpsgd", "adpsgd_pull", "asgd", "demo", "dgc", "divshare", "dpsgd", "fair_asgd", "fedasync", "groups_in_turn",
    "hips", "hop", "lb_bsp", "local", "nbsync", "sgp", "sharded_ssgd", "ssgd", "ssp", "streamed_aggregation",
}  # fmt: skip
"""Algorithms with short rounds, which converge within two seconds."""


@pytest.fixture(scope="module")
def finished_runs(
    kernel: Path, tmp_path_factory: pytest.TempPathFactory, request: pytest.FixtureRequest
) -> dict[str, RunDir]:
    """Result directory of each selected algorithm."""
    names = [item.callspec.params["name"] for item in request.session.items if item.parent is request.node]
    run = make_small_run(
        network=star(*LINKS),
        workload=Workload("digits", "softmax", batch_size=16, lr=0.1),
        compute=Compute(0.02, (1.0, 1.0, 1.0, 1.0, 1.0, 1.0, 2.0, 3.0), Jitter("lognormal", 0.1)),
        horizon=Horizon(5, 0.5, 0.8),
    )
    runs = []
    for name in names:
        choice = dataclasses.replace(run.algorithm, name=name, label=name, hyper=SETTINGS.get(name, {}))
        horizon = Horizon(2, 0.25, 0.8) if name in FAST_LEARNERS else run.horizon
        fidelity = run.fidelity if name == "ssgd" else FidelityConfig(flows=0)  # all runs have the same network
        runs.append(dataclasses.replace(run, algorithm=choice, horizon=horizon, fidelity=fidelity))
    run_dirs, _ = run_virtual(kernel, tmp_path_factory.mktemp("results"), runs)
    return dict(zip(names, run_dirs, strict=True))


@pytest.mark.timeout(1200)  # the first test includes the fixture's runs
@pytest.mark.parametrize("name", NAMES)
def test_converges_with_expected_traffic(finished_runs: dict[str, RunDir], name: str) -> None:
    run_dir = finished_runs[name]
    assert run_dir.failure is None, run_dir.failure
    metrics = pd.read_parquet(run_dir.table_path("metrics"))
    trained = metrics[metrics["version"] > 0].sort_values("time")
    last = trained.groupby("node")["accuracy"].last()
    assert len(trained) >= 5
    # Chance accuracy is 0.1; single-process training reaches 0.9 in a few hundred steps.
    assert last.min() > 0.5
    messages, notes = (pd.read_parquet(run_dir.table_path(table)).to_dict("records") for table in ("messages", "notes"))
    assert_expected_traffic(name, messages, notes, 4 * count_parameters("softmax", "digits"), 8)
