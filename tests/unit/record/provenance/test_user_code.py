"""Tests that results of custom code remain valid when a project is moved or cloned."""

import json
import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from testbed.record.provenance.collect import compute_provenance, diff_provenance
from testbed.record.provenance.environment import collect_environment, hash_algorithm
from testbed.record.run_dir import RunDir
from testbed.spec.run import AlgorithmConfig, RunSpec
from testbed.spec.spec_yaml import read_spec_yaml
from tests.support.result_factory import make_run_spec


def make_project(folder: Path) -> RunSpec:
    """Write a custom algorithm to `folder` and return a run that uses it."""
    folder.mkdir(exist_ok=True)
    (folder / "idea.py").write_text("an idea")
    return replace(
        make_run_spec("idea", 1), algorithm=AlgorithmConfig("idea", "idea", {"beta": 0.5}, f"{folder}/idea.py")
    )


@pytest.fixture
def moved(tmp_path: Path) -> tuple[RunDir, RunSpec]:
    """Run directory and run spec of a project after it was moved."""
    first = make_project(tmp_path / "first")
    folder = RunDir.for_run(tmp_path / "first" / "results", first)
    folder.begin(first, collect_environment(None, first.algorithm))
    shutil.move(tmp_path / "first", tmp_path / "second")
    second = make_project(tmp_path / "second")
    return RunDir.for_run(tmp_path / "second" / "results", second), second


def test_results_match_after_move(moved: tuple[RunDir, RunSpec], tmp_path: Path) -> None:
    folder, run = moved
    assert folder.matches_spec(run)
    metadata = json.loads((folder.path / "env.json").read_text())
    assert metadata["algorithm"] == hash_algorithm(run.algorithm)
    stored = read_spec_yaml((folder.path / "spec.yaml").read_text())
    assert stored.algorithm.file == f"{tmp_path}/first/idea.py"  # the original path


@pytest.mark.parametrize(
    "changes",
    [
        {"hyper": {"beta": 0.6}},
        {"file": ""},  # a built-in algorithm with the same name
    ],
)
def test_detects_changed_settings_after_move(moved: tuple[RunDir, RunSpec], changes: dict[str, object]) -> None:
    folder, run = moved
    assert not folder.matches_spec(replace(run, algorithm=replace(run.algorithm, **changes)))  # type: ignore[arg-type]
    assert not folder.matches_spec(replace(run, seed=2))


def test_built_in_and_custom_algorithms_differ(tmp_path: Path) -> None:
    custom = make_project(tmp_path)
    built_in = replace(custom, algorithm=replace(custom.algorithm, file=""))
    folder = RunDir.for_run(tmp_path / "results", built_in)
    folder.begin(built_in, collect_environment(None, built_in.algorithm))
    assert folder.matches_spec(built_in)
    assert not folder.matches_spec(custom)


def test_unreadable_spec_never_matches(moved: tuple[RunDir, RunSpec]) -> None:
    folder, run = moved
    (folder.path / "spec.yaml").write_text("of: another version\n")
    assert not folder.matches_spec(run)


def test_missing_key_takes_default(tmp_path: Path) -> None:
    run = make_project(tmp_path)
    folder = RunDir.for_run(tmp_path / "results", run)
    folder.begin(run, collect_environment(None, run.algorithm))
    spec = folder.path / "spec.yaml"
    text = spec.read_text()
    spec.write_text(text.replace("  lr_drops: []\n", ""))
    assert spec.read_text() != text
    assert folder.matches_spec(run)
    assert not folder.matches_spec(replace(run, workload=replace(run.workload, lr_drops=((1000, 0.1),))))


def test_custom_model_is_tracked_across_move(tmp_path: Path) -> None:
    runs = []
    for name in ("first", "second"):
        run = make_project(tmp_path / name)
        (tmp_path / name / "net.py").write_text("a net")
        workload = replace(run.workload, model=f"{tmp_path}/{name}/net.py:net")
        runs.append(replace(run, workload=workload))
    folder = RunDir.for_run(tmp_path / "results", runs[0])
    folder.begin(runs[0], collect_environment(None, runs[0].algorithm))
    assert (folder.path / "model.py").read_text() == "a net"
    stored = folder.read_provenance(runs[1])
    assert folder.matches_spec(runs[1]) and stored == compute_provenance(
        runs[1], collect_environment(None, runs[1].algorithm)
    )
    assert not folder.matches_spec(replace(runs[1], workload=replace(runs[1].workload, model="/x/net.py:other")))
    (tmp_path / "second" / "net.py").write_text("another net")
    assert diff_provenance(stored, compute_provenance(runs[1], collect_environment(None, runs[1].algorithm))) == [
        "net.py"
    ]
