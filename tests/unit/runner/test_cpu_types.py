"""Finished runs from another type of CPU."""

import json
import platform
from dataclasses import replace

import pytest

from testbed.analysis.comparison import Comparison
from testbed.record import load_results
from testbed.record.provenance.pooling import FinishedRun, diff_shared_code, find_pooling_conflict
from testbed.runner.loading import read_experiment
from tests.support.cli import run_without_report

EXPERIMENT = """
network: {preset: star, workers: 2, links: {bandwidth: 10 Mbit/s, rtt: 40 ms}}
workload: {data: digits, model: cnn, batch_size: 8, lr: 0.1}
compute: {step: 100 ms}
algorithms: [ssgd]
horizon: {time: 1 s, evaluate_every: 1 s, target: 70%}
engine: sim
"""
OTHER = "native avx2 on OtherVendor"


@pytest.mark.skipif(platform.machine() != "x86_64", reason="only x86-64 has types")
@pytest.mark.slow
def test_seed_is_kept_and_pooled_with_one_note_until_rerun_stale(tmp_path):
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    assert run_without_report(tmp_path, "x.yaml").returncode == 0
    path = tmp_path / "results/x/ssgd/seed=1/env.json"
    environment = json.loads(path.read_text())
    environment["arithmetic"] = OTHER
    environment["code"]["arithmetic"] = OTHER
    path.write_text(json.dumps(environment))

    result = run_without_report(tmp_path, "x.yaml", "--set", "seeds=1..2")
    assert (result.stdout + result.stderr).count("OtherVendor") == 1
    assert OTHER in path.read_text()
    results = load_results(tmp_path / "results", "x")
    assert list(results.done["algorithm"]) == ["ssgd", "ssgd"] and not results.warnings
    assert [caveat.severity for caveat in Comparison(results).caveats if caveat.kind == "cpu"] == ["note"]

    plan = run_without_report(tmp_path, "x.yaml", "--set", "seeds=1..2", "--rerun-stale", "--dry-run").stdout
    assert "ssgd seed 1" in plan and "ssgd seed 2" not in plan


@pytest.mark.parametrize(
    ("first", "second", "is_measured", "is_pooled"),
    [
        (OTHER, "native avx512 on GenuineIntel", False, True),
        (OTHER, "native avx512 on GenuineIntel", True, False),
        (OTHER, "avx2", False, False),
        (OTHER, "cuda", False, False),
        ("x86_64", "avx2", False, False),
    ],
)
def test_only_native_arithmetic_with_modelled_steps_is_pooled(first, second, is_measured, is_pooled, tmp_path):
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    (run,) = read_experiment(tmp_path / "x.yaml").runs
    run = replace(run, compute=replace(run.compute, measured=is_measured))
    runs = [FinishedRun(run, {"arithmetic": arithmetic}, 0) for arithmetic in (first, second)]
    assert (not find_pooling_conflict(*runs)) == (not diff_shared_code(*runs)) == is_pooled
