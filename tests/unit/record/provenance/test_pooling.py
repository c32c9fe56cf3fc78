"""Tests that runs with different code or settings are never pooled."""

import json
from dataclasses import replace
from pathlib import Path

import pytest

from testbed.analysis.comparison import summarise
from testbed.record import load, load_results
from testbed.record.provenance.pooling import (
    FinishedRun,
    can_keep,
    diff_shared_code,
    find_unpoolable,
    list_pooling_warnings,
)
from testbed.record.run_dir import RunDir
from testbed.spec.horizon import Horizon
from tests.support.result_factory import FakeRun, make_run_spec

MINUTE = 60.0


def write_run(
    results: Path, label: str, seed: int, score: float, end_minute: float, code: str = "", torch: str = "2.13.0"
) -> RunDir:
    """Write a finished run with a single evaluation. `code` is the algorithm's digest."""
    folder = FakeRun(label, seed, [(10.0, score)]).write(results)
    provenance = {"the testbed's own code": "a", "torch": torch, f"{label}.py": code}
    (folder.path / "env.json").write_text(json.dumps({"code": provenance}))
    (folder.path / "progress.json").write_text(json.dumps({"written": end_minute * MINUTE}))
    return folder


def test_runs_of_earlier_code_are_relabelled(tmp_path: Path) -> None:
    """The algorithm changed between the seeds, so the mean of 59.6% and 86.4% would be meaningless."""
    write_run(tmp_path, "mine", 1, 0.596, 1, "old")
    write_run(tmp_path, "mine", 2, 0.864, 2, "new")
    results = load(tmp_path / "demo")
    assert results.runs[["algorithm", "seed", "state"]].values.tolist() == [
        ["mine (earlier)", 1, "done"], ["mine", 2, "done"],
    ]  # fmt: skip
    assert results.warnings == ("mine (earlier): produced by different code: mine.py",)
    assert results.specs["mine (earlier)", 1].algorithm.label == "mine (earlier)"
    final = {row.algorithm: row.final.value for row in summarise(results).algorithms if row.final}
    assert final == {"mine": 0.864, "mine (earlier)": 0.596}


def test_groups_by_code_and_orders_by_end_time(tmp_path: Path) -> None:
    for seed, (end_minute, code) in enumerate([(5, "a"), (1, "b"), (4, "a"), (2, "c"), (3, "b")], start=1):
        write_run(tmp_path, "mine", seed, 0.5, end_minute, code)
    labels = load(tmp_path / "demo").runs.set_index("seed")["algorithm"].to_dict()
    assert labels == {1: "mine", 2: "mine (earlier)", 3: "mine", 4: "mine (earlier 2)", 5: "mine (earlier)"}


def test_warns_about_differences_between_algorithms(tmp_path: Path) -> None:
    for label, end_minute, torch in (("ssgd", 1, "2.12.0"), ("fedavg", 3, "2.13.0")):
        for seed in (1, 2):
            write_run(tmp_path, label, seed, 0.5, end_minute, torch=torch)
    results = load(tmp_path / "demo")
    assert results.algorithms == ["fedavg", "ssgd"]
    assert results.warnings == ("ssgd: code differs from fedavg: torch 2.12.0 -> 2.13.0",)


@pytest.mark.parametrize("kind", ["data", "validation split", "data objects"])
def test_edited_data_is_not_called_different_code(kind: str) -> None:
    runs = {}
    history = [("ssgd", 1, "before"), ("fedavg", 1, "before"), ("fedavg", 2, "after")]
    for end_time, (label, seed, digest) in enumerate(history):
        spec = make_run_spec(label, seed)
        spec = replace(spec, workload=replace(spec.workload, data="/project/crops.npz"))
        runs[label, seed] = FinishedRun(spec, {f"{kind}:crops.npz": digest}, end_time)
    assert list_pooling_warnings(runs, find_unpoolable(runs)) == (
        f"fedavg (earlier): produced from different data: the {kind} crops.npz",
        f"ssgd: data differs from fedavg: the {kind} crops.npz",
    )


def test_different_settings_are_not_pooled(tmp_path: Path) -> None:
    folder = write_run(tmp_path, "mine", 1, 0.5, 1)
    spec = folder.path / "spec.yaml"
    spec.write_text(spec.read_text().replace("lr: 0.1", "lr: 0.05"))
    write_run(tmp_path, "mine", 2, 0.5, 2)
    expected = "mine (earlier): produced with different settings: workload.lr: 0.05 -> 0.1"
    assert load(tmp_path / "demo").warnings == (expected,)


def test_legacy_runs_are_pooled(tmp_path: Path) -> None:
    """Legacy runs have no recorded code, so they are assumed to match."""
    for seed in (1, 2):
        folder = FakeRun("ssgd", seed, [(1.0, 0.5)]).write(tmp_path)
        (folder.path / "env.json").write_text(json.dumps({"algorithm": "f00", "python": "3.11.2"}))
    results = load(tmp_path / "demo")
    assert results.algorithms == ["ssgd"] and results.warnings == ()


def test_latest_target_applies_to_all_runs(tmp_path: Path) -> None:
    first, second = (write_run(tmp_path, "mine", seed, 0.85, seed) for seed in (1, 2))
    second.spec.update_target(Horizon(120.0, evaluate_every=2.0, target=0.9))
    assert "target: 0.8\n" in (first.path / "spec.yaml").read_text()
    assert summarise(load_results(tmp_path, "demo")).goal == "90%"


@pytest.mark.parametrize(
    ("codes", "incomplete", "expected"),
    [
        ("aa", False, True),  # no runs are added, so the current code is irrelevant
        ("aa", True, False),
        ("ab", False, False),  # interrupted rerun
        ("", True, False),
    ],
)
def test_keeps_complete_and_consistent_runs(codes: str, incomplete: bool, expected: bool) -> None:
    assert can_keep([{"algorithms/mine.py": code} for code in codes], incomplete) == expected


@pytest.mark.parametrize(("optimiser", "is_reported"), [("muon", False), ("sgd", True)])
def test_arithmetic_of_an_entry_with_a_pytorch_optimiser_is_no_other_code(optimiser, is_reported):
    run = make_run_spec("ssgd", 1)
    other = replace(run, workload=replace(run.workload, optimiser=optimiser))
    old = FinishedRun(run, {"arithmetic": "avx2"}, 0)
    new = FinishedRun(other, {"arithmetic": "native avx512 on AuthenticAMD"}, 1)
    assert bool(diff_shared_code(old, new)) == is_reported


@pytest.mark.parametrize(("old_is_loop", "is_reported"), [(False, False), (True, True)])
def test_arithmetic_of_a_pytorch_loop_is_no_other_code(old_is_loop, is_reported):
    run = make_run_spec("ssgd", 1)
    loop = replace(run, algorithm=replace(run.algorithm, stored_traits={"uses_torch": True}))
    old = FinishedRun(loop if old_is_loop else run, {"arithmetic": "avx2"}, 0)
    new = FinishedRun(loop, {"arithmetic": "native avx512 on AuthenticAMD"}, 1)
    assert bool(diff_shared_code(old, new)) == is_reported
