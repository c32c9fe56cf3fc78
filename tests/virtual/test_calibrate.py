"""End-to-end tests for `testbed calibrate`."""

import json
from pathlib import Path
from subprocess import CompletedProcess

import pandas as pd
import pytest

from testbed.record.annotations.calibration import Calibration, read_calibration
from testbed.record.run_dir import RunDir
from tests.support.cli import run_cli

pytestmark = pytest.mark.exhaustive

EXPERIMENT = """
network:
  preset: star
  workers: 3
  links:
    - {bandwidth: 20 Mbit/s, delay: 10 ms}
    - {bandwidth: 10 Mbit/s, delay: 20 ms}
    - {bandwidth: 5 Mbit/s, delay: 40 ms}
workload: {data: digits, model: mlp, batch_size: 16, lr: 0.1}
compute: {step: 20 ms, slowdown: [1, 1, 2]}
algorithms: [ssgd, {fedavg: {local_steps: 5}}]
seeds: [3, 4]
horizon: {time: 12 s, evaluate_every: 1 s, target: 60%}
"""


@pytest.fixture(scope="module")
def workdir(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("calibrate")
    (directory / "x.yaml").write_text(EXPERIMENT)
    return directory


@pytest.fixture(scope="module")
def process(kernel: Path, workdir: Path) -> CompletedProcess[str]:
    result = run_cli(workdir, "calibrate", "x.yaml", TESTBED_KERNEL=str(kernel), COLUMNS="120")
    assert (result.returncode, result.stderr) == (0, "")
    return result


@pytest.fixture(scope="module")
def calibration(process: CompletedProcess[str], workdir: Path) -> Calibration:
    stored = read_calibration(workdir / "results" / "x-sim")
    assert stored is not None
    return stored


def read_table(workdir: Path, directory: str, label: str, table: str) -> pd.DataFrame:
    run = RunDir(workdir / "results" / directory / label / "seed=3")
    assert run.done
    return pd.read_parquet(run.table_path(table))


def test_runs_first_seed_on_both_engines(calibration: Calibration, workdir: Path) -> None:
    assert (calibration.experiment, calibration.seed, calibration.target_label) == ("x-sim", 3, "60%")
    for directory in ("x", "x-sim"):
        runs = {
            path.parent.relative_to(workdir / "results" / directory)
            for path in (workdir / "results" / directory).glob("*/*/DONE")
        }
        assert runs == {Path("ssgd/seed=3"), Path("fedavg/seed=3")}


def test_rows_match_recorded_times(calibration: Calibration, workdir: Path) -> None:
    assert len(calibration.rows) == 2 * (1 + 3) + 2 * 2 + 3  # algorithms, bidirectional probes, incast probe
    for row in calibration.rows:
        for engine, time in (("sim", row.sim), ("virtual", row.virtual)):
            directory = {"sim": "x-sim", "virtual": "x"}[engine]
            if row.kind == "target":
                metrics = read_table(workdir, directory, row.label, "metrics")
                assert time == metrics[metrics["accuracy"] >= 0.6]["time"].iloc[0]
            elif row.kind == "worker":
                spans = read_table(workdir, directory, row.label, "spans")
                rows = spans[(spans["phase"] == "compute") & (spans["node"] == row.node)]
                assert time == sorted(rows["end"])[row.count - 1]
            else:
                notes = read_table(workdir, f"x-sim/calibration/{engine}", row.label, "notes")
                rows = notes[(notes["name"] == "arrived") & (notes["peer"] == row.node)]
                assert time == sorted(rows["time"])[row.count - 1]


def test_error_is_below_ten_percent(calibration: Calibration) -> None:
    """Probes have a wider tolerance: they send little data, so a single lost segment has a large effect."""
    rows = [row for row in calibration.rows if row.kind != "probe"]
    assert {(row.label, row.node): row.error for row in rows if row.error is None or abs(row.error) > 0.1} == {}
    assert all(row.error is not None and abs(row.error) < 0.5 for row in calibration.rows)


def test_reports_errors(process: CompletedProcess[str], calibration: Calibration, workdir: Path) -> None:
    output = " ".join(process.stdout.split())
    target = calibration.find_max_error("target")
    assert target is not None and target.error is not None
    expected = f"Compared with emulation (seed 3): time to 60% off by up to {target.error:+z.1%}, worker times off by"
    assert expected in output
    for row in calibration.rows:
        assert f"{row.sim:.2f} s" in output and f"{row.virtual:.2f} s" in output
    results = workdir / "results" / "x-sim"
    assert {path.name for path in results.iterdir()} >= {
        "calibration.json",
        "time_to_accuracy.png",
        "time_to_accuracy.pdf",
    }
    assert json.loads((results / "calibration.json").read_text())["seed"] == 3


def test_later_sim_run_reports_calibration(process: CompletedProcess[str], workdir: Path) -> None:
    """The calibration also applies to other seeds, and the first seed is not rerun."""
    mtime = (workdir / "results" / "x-sim" / "ssgd" / "seed=3" / "DONE").stat().st_mtime_ns
    result = run_cli(workdir, "run", "x.yaml", "--engine", "sim", COLUMNS="200")
    assert (result.returncode, result.stderr) == (0, "")
    assert "Note: Simulated times. Compared with emulation" in result.stdout
    assert "Compared with emulation (seed 3)" in (workdir / "results" / "x-sim" / "report.html").read_text()
    assert (workdir / "results" / "x-sim" / "ssgd" / "seed=3" / "DONE").stat().st_mtime_ns == mtime
    assert (workdir / "results" / "x-sim" / "ssgd" / "seed=4" / "DONE").exists()
