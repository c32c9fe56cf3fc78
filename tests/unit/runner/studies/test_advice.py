"""Tests for the candidate selection of `testbed advise`."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from testbed.errors import UserError
from testbed.paths import ALGORITHMS
from testbed.runner.experiment import Options
from testbed.runner.studies import advice
from testbed.runner.studies.advice import advise, derive_results_name, read_sections
from testbed.spec.sweep import Sweep
from tests.support.cli_cases import EXPERIMENT


def test_first_stage_keeps_custom_algorithms_and_failures(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The custom algorithm sets its learning rate, and the failure occurs after the first stage ends at 10/64 s."""
    shutil.copy(ALGORITHMS / "ssgd.py", tmp_path / "my_idea.py")
    text = EXPERIMENT.replace("[ssgd,", "[{./my_idea.py: {lr: 0.2}},") + "failures: {w2: 5 s}\n"
    (tmp_path / "mine.yaml").write_text(text)
    sweeps: list[Sweep] = []

    def capture(sweep: Sweep, *_: object) -> None:
        sweeps.append(sweep)
        raise UserError("stopped by test")

    monkeypatch.setattr(advice, "run_experiment", capture)
    sections = read_sections(tmp_path / "mine.yaml")
    assert sections is not None
    with pytest.raises(UserError, match="stopped by test"):
        advise(sections, "advice-mine", tmp_path, tmp_path / "results", Options(), None)  # type: ignore[arg-type]
    (stage,) = sweeps
    assert "my_idea" in {run.algorithm.label for run in stage.runs}
    assert {(run.horizon.time, run.failures[0].time) for run in stage.runs} == {(10 / 64, 5.0)}


def test_results_name_depends_on_inputs(tmp_path: Path) -> None:
    (tmp_path / "my plan (1).yaml").write_text(EXPERIMENT)
    (tmp_path / "named.yaml").write_text(f"name: second\n{EXPERIMENT}")
    assert derive_results_name("homes") == "advice-homes"
    assert derive_results_name("homes", "2 MB", "100ms") == "advice-homes-2MB-100ms"
    assert derive_results_name(str(tmp_path / "my plan (1).yaml")) == "advice-my-plan-1"
    assert derive_results_name(str(tmp_path / "named.yaml")) == "advice-second"
