"""Results of an algorithm from outside the project go with it, wherever it is moved or cloned to."""

from __future__ import annotations

import json
import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from testbed.record.provenance.collect import provenance, provenance_differences
from testbed.record.provenance.environment import algorithm_digest, environment
from testbed.record.run_dir import RunFolder
from testbed.spec.run import AlgorithmChoice, RunSpec
from testbed.spec.spec_yaml import read_spec_yaml
from tests.support.result_factory import run_spec


def project(folder: Path) -> RunSpec:
    """A run of the algorithm in `folder`."""
    folder.mkdir(exist_ok=True)
    (folder / "idea.py").write_text("an idea")
    return replace(run_spec("idea", 1), algorithm=AlgorithmChoice("idea", "idea", {"beta": 0.5}, f"{folder}/idea.py"))


@pytest.fixture
def moved(tmp_path: Path) -> tuple[RunFolder, RunSpec]:
    """Results of a run whose project has moved, and the run as the project's new place has it."""
    first = project(tmp_path / "first")
    folder = RunFolder.of(tmp_path / "first" / "results", first)
    folder.begin(first, environment(None, first.algorithm))
    shutil.move(tmp_path / "first", tmp_path / "second")
    second = project(tmp_path / "second")
    return RunFolder.of(tmp_path / "second" / "results", second), second


def test_a_project_that_moved_knows_its_results(moved: tuple[RunFolder, RunSpec], tmp_path: Path) -> None:
    folder, run = moved
    assert folder.same_spec(run)
    made_with = json.loads((folder.path / "env.json").read_text())
    assert made_with["algorithm"] == algorithm_digest(run.algorithm)
    held = read_spec_yaml((folder.path / "spec.yaml").read_text())
    assert held.algorithm.file == f"{tmp_path}/first/idea.py"  # where it lay when it was run


@pytest.mark.parametrize(
    "changes",
    [
        {"hyper": {"beta": 0.6}},
        {"file": ""},  # the project's own algorithm of that name
    ],
)
def test_another_run_is_another_one_wherever_it_lies(
    moved: tuple[RunFolder, RunSpec], changes: dict[str, object]
) -> None:
    folder, run = moved
    assert not folder.same_spec(replace(run, algorithm=replace(run.algorithm, **changes)))  # type: ignore[arg-type]
    assert not folder.same_spec(replace(run, seed=2))


def test_an_algorithm_of_the_project_is_none_from_outside(tmp_path: Path) -> None:
    outside = project(tmp_path)
    own = replace(outside, algorithm=replace(outside.algorithm, file=""))
    folder = RunFolder.of(tmp_path / "results", own)
    folder.begin(own, environment(None, own.algorithm))
    assert folder.same_spec(own)
    assert not folder.same_spec(outside)


def test_a_spec_that_cannot_be_read_is_of_no_run(moved: tuple[RunFolder, RunSpec]) -> None:
    folder, run = moved
    (folder.path / "spec.yaml").write_text("of: another version\n")
    assert not folder.same_spec(run)


def test_a_key_that_is_newer_than_the_results_counts_with_its_default(tmp_path: Path) -> None:
    run = project(tmp_path)
    folder = RunFolder.of(tmp_path / "results", run)
    folder.begin(run, environment(None, run.algorithm))
    spec = folder.path / "spec.yaml"
    text = spec.read_text()
    spec.write_text(text.replace("  lr_drops: []\n", ""))
    assert spec.read_text() != text
    assert folder.same_spec(run)
    assert not folder.same_spec(replace(run, workload=replace(run.workload, lr_drops=((1000, 0.1),))))


def test_a_model_of_the_user_s_own_moves_along_and_is_missed_when_it_changes(tmp_path: Path) -> None:
    runs = []
    for place in ("first", "second"):
        run = project(tmp_path / place)
        (tmp_path / place / "net.py").write_text("a net")
        own = replace(run.workload, model=f"{tmp_path}/{place}/net.py:net")
        runs.append(replace(run, workload=own))
    folder = RunFolder.of(tmp_path / "results", runs[0])
    folder.begin(runs[0], environment(None, runs[0].algorithm))
    assert (folder.path / "model.py").read_text() == "a net"
    made = folder.provenance(runs[1])
    assert folder.same_spec(runs[1]) and made == provenance(runs[1], environment(None, runs[1].algorithm))
    assert not folder.same_spec(replace(runs[1], workload=replace(runs[1].workload, model="/x/net.py:other")))
    (tmp_path / "second" / "net.py").write_text("another net")
    assert provenance_differences(made, provenance(runs[1], environment(None, runs[1].algorithm))) == ["net.py"]
