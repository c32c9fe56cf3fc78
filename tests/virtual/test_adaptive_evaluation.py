"""Tests for adaptive evaluation in complete runs."""

from dataclasses import replace

import pandas as pd
import pytest

from testbed.analysis.comparison import Comparison
from testbed.analysis.measures.retarget import retarget
from testbed.engines.sim.engine import SimEngine
from testbed.record import load_results
from testbed.record.run_dir import RunDir
from testbed.spec.horizon import Horizon
from testbed.spec.run import TorchConfig, Workload
from tests.support.small_runs import make_small_run, run_virtual

pytestmark = pytest.mark.exhaustive

WORKLOAD = Workload("fashion-mnist", "softmax", batch_size=16, lr=0.02)
HORIZON = Horizon(2, 0.2, 0.2, score="workers", evaluation="adaptive")
RUNS = [make_small_run(name, workload=WORKLOAD, horizon=HORIZON) for name in ("ssgd", "local")]


def check_sample_counts(metrics):
    counts = metrics[metrics["node"] != "(mean)"].groupby("time")["test_samples"]
    assert counts.sum().iloc[-2] in (1000, 1002) and counts.min().iloc[-1] == 10_000
    assert not metrics.duplicated(["time", "node"]).any()


def test_another_target_warns_of_subsamples(tmp_path):
    runs = [replace(run, engine="sim") for run in RUNS]
    SimEngine(lambda progress: None, jobs=1).run([(run, RunDir.for_run(tmp_path, run)) for run in runs])
    results = load_results(tmp_path, "small")
    for _, metrics in results.metrics.groupby("algorithm"):
        check_sample_counts(metrics)

    def list_warned(results):
        return [caveat.subject for caveat in Comparison(results).caveats if caveat.kind == "subsample"]

    assert list_warned(results) == list_warned(retarget(results, "accuracy", 0.99)) == []
    assert list_warned(retarget(results, "accuracy", 0.5)) == [("local", "ssgd")]
    for target, expected in ((0.5, [("local", "ssgd")]), (0.2, [])):  # as after editing the experiment file
        for run in runs:
            run = replace(run, horizon=replace(HORIZON, target=target))
            spec = RunDir.for_run(tmp_path, run).spec
            spec.update_target(run.horizon)
            assert spec.has_target(run.horizon) and not spec.find_conflicts(run)
        assert list_warned(load_results(tmp_path, "small")) == expected


def test_results_do_not_depend_on_the_number_of_processes(kernel, tmp_path):
    tables = []
    for processes in (1, 3):
        runs = [replace(run, torch=TorchConfig(processes=processes)) for run in RUNS]
        run_dirs, _ = run_virtual(kernel, tmp_path / str(processes), runs)
        tables.append(
            [run_dir.table_path(name).read_bytes() for run_dir in run_dirs for name in ("metrics", "by_worker")]
        )
        for run_dir in run_dirs:
            check_sample_counts(pd.read_parquet(run_dir.table_path("metrics")))
    assert tables[0] == tables[1]
