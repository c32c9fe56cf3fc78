"""`testbed calibrate` from end to end: both engines, the stored errors, the screen and the figure."""

from __future__ import annotations

import json
from pathlib import Path
from subprocess import CompletedProcess

import pandas as pd
import pytest

from testbed.record.calibration import Calibration, read_calibration
from testbed.record.run_dir import RunFolder
from tests.support.cli import command

EXPERIMENT = """
network:
  preset: star
  workers: 3
  links:
    - {rate: 20 Mbit/s, delay: 10 ms}
    - {rate: 10 Mbit/s, delay: 20 ms}
    - {rate: 5 Mbit/s, delay: 40 ms}
workload: {data: digits, model: mlp, batch: 16, lr: 0.1}
compute: {step: 20 ms, slowdown: [1, 1, 2]}
algorithms: [ssgd, {fedavg: {local_steps: 5}}]
seeds: [3, 4]
horizon: {time: 12 s, evaluate_every: 1 s, target: 60 %}
"""


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    place = tmp_path_factory.mktemp("calibrate")
    (place / "x.yaml").write_text(EXPERIMENT)
    return place


@pytest.fixture(scope="module")
def done(kernel: Path, folder: Path) -> CompletedProcess[str]:
    ended = command(folder, "calibrate", "x.yaml", TESTBED_KERNEL=str(kernel), COLUMNS="120")
    assert (ended.returncode, ended.stderr) == (0, "")
    return ended


@pytest.fixture(scope="module")
def found(done: CompletedProcess[str], folder: Path) -> Calibration:
    read = read_calibration(folder / "results" / "x-sim")
    assert read is not None
    return read


def records(folder: Path, place: str, label: str, table: str) -> pd.DataFrame:
    run = RunFolder(folder / "results" / place / label / "seed=3")
    assert run.done
    return pd.read_parquet(run.table(table))


def test_only_the_first_seed_is_run_on_both_engines(found: Calibration, folder: Path) -> None:
    assert (found.experiment, found.seed, found.goal) == ("x-sim", 3, "60 %")
    for place in ("x", "x-sim"):
        runs = {
            path.parent.relative_to(folder / "results" / place)
            for path in (folder / "results" / place).glob("*/*/DONE")
        }
        assert runs == {Path("ssgd/seed=3"), Path("fedavg/seed=3")}


def test_every_row_has_the_time_that_each_engine_recorded(found: Calibration, folder: Path) -> None:
    assert len(found.rows) == 2 * (1 + 3) + 2 * 2 + 3  # algorithms; both ways, twice; into one
    for row in found.rows:
        for engine, time in (("sim", row.sim), ("virtual", row.virtual)):
            place = {"sim": "x-sim", "virtual": "x"}[engine]
            if row.kind == "target":
                metrics = records(folder, place, row.label, "metrics")
                assert time == metrics[metrics["accuracy"] >= 0.6]["time"].iloc[0]
            elif row.kind == "worker":
                spans = records(folder, place, row.label, "spans")
                mine = spans[(spans["phase"] == "compute") & (spans["node"] == row.who)]
                assert time == sorted(mine["end"])[row.count - 1]
            else:
                notes = records(folder, f"x-sim/calibration/{engine}", row.label, "notes")
                mine = notes[(notes["name"] == "arrived") & (notes["peer"] == row.who)]
                assert time == sorted(mine["time"])[row.count - 1]


def test_the_model_is_off_by_less_than_a_tenth_on_a_star_of_unequal_links(found: Calibration) -> None:
    """Of the probes, whose messages are few and small, a lost segment more or less makes a greater difference."""
    rows = [row for row in found.rows if row.kind != "probe"]
    assert {(row.label, row.who): row.error for row in rows if row.error is None or abs(row.error) > 0.1} == {}
    assert all(row.error is not None and abs(row.error) < 0.5 for row in found.rows)


def test_the_screen_and_the_figure_have_the_errors(
    done: CompletedProcess[str], found: Calibration, folder: Path
) -> None:
    words = " ".join(done.stdout.split())
    target = found.worst("target")
    assert target is not None and target.error is not None
    told = f"Against emulation (seed 3): time to 60 % off by up to {100 * target.error:+.1f} %, workers' times off by"
    assert told in words
    for row in found.rows:
        assert f"{row.sim:.2f} s" in words and f"{row.virtual:.2f} s" in words
    results = folder / "results" / "x-sim"
    assert {path.name for path in results.iterdir()} >= {
        "calibration.json",
        "time_to_accuracy.png",
        "time_to_accuracy.pdf",
    }
    assert json.loads((results / "calibration.json").read_text())["seed"] == 3


def test_a_later_simulated_run_says_how_far_it_is_off(done: CompletedProcess[str], folder: Path) -> None:
    """Also one of another seed; the first seed's run is kept."""
    kept = (folder / "results" / "x-sim" / "ssgd" / "seed=3" / "DONE").stat().st_mtime_ns
    later = command(folder, "run", "x.yaml", "--engine", "sim", COLUMNS="200")
    assert (later.returncode, later.stderr) == (0, "")
    assert "Against emulation (seed 3)" in " ".join(later.stdout.split())
    assert (folder / "results" / "x-sim" / "ssgd" / "seed=3" / "DONE").stat().st_mtime_ns == kept
    assert (folder / "results" / "x-sim" / "ssgd" / "seed=4" / "DONE").exists()
