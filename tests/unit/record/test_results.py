"""Tests for loading an experiment's results."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from testbed.record import load, load_results
from testbed.record.run_dir import RunDir
from tests.support.result_factory import FakeRun, make_run_spec


def test_loads_tables_and_specs(tmp_path: Path) -> None:
    FakeRun("ssgd", 2, [(1.0, 0.5)], [(0.5, 100)]).write(tmp_path)
    FakeRun("fedavg", 10, [(2.0, 0.6), (3.0, 0.7)]).write(tmp_path)
    results = load(tmp_path / "demo")
    assert results.metrics[["algorithm", "seed", "time"]].values.tolist() == [
        ["fedavg", 10, 2.0],
        ["fedavg", 10, 3.0],
        ["ssgd", 2, 1.0],
    ]
    assert results.messages["bytes"].tolist() == [100]
    assert list(results.links.columns)[:3] == ["algorithm", "seed", "time"]
    assert results.specs["ssgd", 2] == make_run_spec("ssgd", 2)


def test_lists_incomplete_runs_with_reason(tmp_path: Path) -> None:
    FakeRun("fedavg", 1, [(1.0, 0.5)]).write(tmp_path)
    RunDir.for_run(tmp_path, make_run_spec("fedavg", 2)).fail("w3 is lost: reset\n\nconsole:\n...")
    RunDir.for_run(tmp_path, make_run_spec("ssgd", 1)).begin(make_run_spec("ssgd", 1), {})
    results = load_results(tmp_path, "demo", expected=[("ssgd", 1), ("fedavg", 1), ("fedavg", 2), ("easgd", 1)])
    assert results.algorithms == ["ssgd", "fedavg", "easgd"]
    assert results.lost[["algorithm", "seed", "state"]].values.tolist() == [
        ["ssgd", 1, "unfinished"],
        ["fedavg", 2, "failed"],
        ["easgd", 1, "missing"],
    ]
    assert results.lost["reason"].tolist()[1] == "w3 is lost: reset"
    assert results.metrics["seed"].tolist() == [1]


def test_loads_only_expected_runs(tmp_path: Path) -> None:
    for label, seed in (("fedavg", 1), ("fedavg", 2), ("removed", 1)):
        FakeRun(label, seed, [(1.0, 0.5)]).write(tmp_path)
    results = load_results(tmp_path, "demo", expected=[("fedavg", 1)])
    assert results.runs[["algorithm", "seed", "state"]].values.tolist() == [["fedavg", 1, "done"]]
    assert load_results(tmp_path, "demo").algorithms == ["fedavg", "removed"]


def test_infers_missing_seeds(tmp_path: Path) -> None:
    for seed in (1, 2):
        FakeRun("fedavg", seed, [(1.0, 0.5)]).write(tmp_path)
    FakeRun("ssgd", 2, [(1.0, 0.5)]).write(tmp_path)
    lost = load_results(tmp_path, "demo").lost
    assert lost[["algorithm", "seed", "state"]].values.tolist() == [["ssgd", 1, "missing"]]


def test_ignores_unrelated_directories(tmp_path: Path) -> None:
    FakeRun("fedavg", 1, [(1.0, 0.5)]).write(tmp_path)
    for name in ("seed=01", "seed=--1", "seed=", "seed=x"):
        (tmp_path / "demo" / "fedavg" / name).mkdir()
    (tmp_path / "demo" / "calibration.json").mkdir()
    results = load_results(tmp_path, "demo")
    assert results.runs["seed"].tolist() == [1] and not len(results.lost)
    assert results.calibration is None and results.calibration_doubt.startswith("calibration.json is corrupt")


def test_run_without_metrics_is_failed(tmp_path: Path) -> None:
    folder = FakeRun("fedavg", 1, [(1.0, 0.5)]).write(tmp_path)
    folder.table_path("metrics").unlink()
    assert load_results(tmp_path, "demo").lost["state"].tolist() == ["failed"]


@pytest.mark.parametrize(
    ("degraded", "expected"),
    [([], ""), (["a", "b"], "a; b"), ("late", "late"), (True, "marked as degraded"), (False, "")],
)
def test_reads_degradation_from_fidelity_file(tmp_path: Path, degraded: object, expected: str) -> None:
    folder = FakeRun("fedavg", 1, [(1.0, 0.5)]).write(tmp_path)
    (folder.path / "fidelity.json").write_text(json.dumps({"degraded": degraded}))
    assert load_results(tmp_path, "demo").runs["degraded"].tolist() == [expected]


def test_no_such_experiment(tmp_path: Path) -> None:
    with pytest.raises(FileNotFoundError, match="nothing"):
        load_results(tmp_path, "nothing")


@pytest.mark.parametrize("name", ["spec.yaml", "metrics.parquet", "by_worker.parquet", "fidelity.json"])
def test_corrupt_file_affects_only_its_run(tmp_path: Path, name: str) -> None:
    folders = [FakeRun("fedavg", seed, [(1.0, 0.5)]).write(tmp_path) for seed in (1, 2)]
    (folders[0].path / name).write_text("experiment: [")
    results = load_results(tmp_path, "demo")
    assert results.lost[["seed", "state"]].values.tolist() == [[1, "damaged"]]
    assert f"{folders[0].path}/{name}" in results.lost["reason"].iloc[0]
    assert results.metrics["seed"].tolist() == [2] and list(results.specs) == [("fedavg", 2)]


def test_reports_missing_spec(tmp_path: Path) -> None:
    folder = FakeRun("fedavg", 1, [(1.0, 0.5)]).write(tmp_path)
    (folder.path / "spec.yaml").unlink()
    assert load_results(tmp_path, "demo").lost["reason"].tolist() == [f"{folder.path}/spec.yaml is missing"]


def test_startup_modules_avoid_heavy_imports() -> None:
    code = (
        "import sys, testbed.terminal.progress, testbed.record.tables, testbed.record.run_dir;"
        "heavy = ('pandas', 'pyarrow', 'matplotlib', 'torch', 'numpy');"
        "print([name for name in heavy if name in sys.modules])"
    )
    result = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert result.stdout.strip() == "[]"
