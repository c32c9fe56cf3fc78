"""Runs of different code are never in one curve: neither where results are read, nor where new ones are made."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from testbed.analysis.measures.summary import summarise
from testbed.record import load, load_results
from testbed.record.provenance.pooling import may_keep
from testbed.record.run_dir import RunFolder
from testbed.spec.horizon import Horizon
from tests.support.result_factory import MadeUp

MINUTE = 60.0


def made(
    results: Path, label: str, seed: int, score: float, ended: float, code: str = "", torch: str = "2.13.0"
) -> RunFolder:
    """A finished run whose only model has that score; `code` stands for the digest of the algorithm's."""
    folder = MadeUp(label, seed, [(10.0, score)]).write(results)
    made_with = {"the testbed's own code": "a", "torch": torch, f"{label}.py": code}
    (folder.path / "env.json").write_text(json.dumps({"code": made_with}))
    (folder.path / "progress.json").write_text(json.dumps({"written": ended * MINUTE}))
    return folder


def test_the_mean_is_that_of_the_latest_code_and_the_others_stand_apart(tmp_path: Path) -> None:
    """The seeds of an algorithm that was changed in between: 59.6 % and 86.4 %, whose mean says nothing."""
    made(tmp_path, "mine", 1, 0.596, 1, "old")
    made(tmp_path, "mine", 2, 0.864, 2, "new")
    results = load(tmp_path / "demo")
    assert results.runs[["algorithm", "seed", "state"]].values.tolist() == [
        ["mine (earlier)", 1, "done"], ["mine", 2, "done"],
    ]  # fmt: skip
    assert results.unlike == ("mine (earlier): made by other code: mine.py",)
    assert results.specs["mine (earlier)", 1].algorithm.label == "mine (earlier)"
    final = {one.algorithm: one.final.middle for one in summarise(results).algorithms if one.final}
    assert final == {"mine": 0.864, "mine (earlier)": 0.596}


def test_the_latest_is_who_ended_last_and_each_code_is_one_curve(tmp_path: Path) -> None:
    for seed, (ended, code) in enumerate([(5, "a"), (1, "b"), (4, "a"), (2, "c"), (3, "b")], start=1):
        made(tmp_path, "mine", seed, 0.5, ended, code)
    labels = load(tmp_path / "demo").runs.set_index("seed")["algorithm"].to_dict()
    assert labels == {1: "mine", 2: "mine (earlier)", 3: "mine", 4: "mine (earlier 2)", 5: "mine (earlier)"}


def test_runs_of_one_code_are_one_curve_wherever_the_rest_comes_from(tmp_path: Path) -> None:
    for label, ended, torch in (("ssgd", 1, "2.12.0"), ("fedavg", 3, "2.13.0")):
        for seed in (1, 2):
            made(tmp_path, label, seed, 0.5, ended, torch=torch)
    results = load(tmp_path / "demo")
    assert results.algorithms == ["fedavg", "ssgd"]
    assert results.unlike == ("ssgd: made by other code than fedavg: torch 2.12.0 -> 2.13.0",)


def test_seeds_with_other_settings_are_not_pooled_either(tmp_path: Path) -> None:
    folder = made(tmp_path, "mine", 1, 0.5, 1)
    spec = folder.path / "spec.yaml"
    spec.write_text(spec.read_text().replace("lr: 0.1", "lr: 0.05"))
    made(tmp_path, "mine", 2, 0.5, 2)
    assert load(tmp_path / "demo").unlike == ("mine (earlier): made with other settings: workload.lr: 0.05 -> 0.1",)


def test_results_of_an_earlier_version_stay_together(tmp_path: Path) -> None:
    """It did not write down its own code, so nothing says that it was another one."""
    for seed in (1, 2):
        folder = MadeUp("ssgd", seed, [(1.0, 0.5)]).write(tmp_path)
        (folder.path / "env.json").write_text(json.dumps({"algorithm": "f00", "python": "3.11.2"}))
    results = load(tmp_path / "demo")
    assert results.algorithms == ["ssgd"] and results.unlike == ()


def test_the_target_asked_for_last_is_that_of_all(tmp_path: Path) -> None:
    first, second = (made(tmp_path, "mine", seed, 0.85, seed) for seed in (1, 2))
    second.spec.update_target(Horizon(120.0, evaluate_every=2.0, target=0.9))
    assert "target: 0.8\n" in (first.path / "spec.yaml").read_text()
    assert summarise(load_results(tmp_path, "demo")).goal == "90 %"


@pytest.mark.parametrize(
    ("codes", "more", "stays"),
    [
        ("aa", False, True),  # whatever today's code is: nothing joins them
        ("aa", True, False),
        ("ab", False, False),  # cut short while they were made anew
        ("", True, False),
    ],
)
def test_finished_runs_stay_while_they_are_alike_and_whole(codes: str, more: bool, stays: bool) -> None:
    assert may_keep([{"algorithms/mine.py": code} for code in codes], more) == stays
