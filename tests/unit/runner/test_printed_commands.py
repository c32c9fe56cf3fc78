"""Printed commands work in a shell whose virtual environment is not activated."""

import sys
from pathlib import Path

import pytest

from testbed.runner.loading import read_experiment
from testbed.runner.reporting.partial import find_scope
from testbed.runner.run_command import RunCommand
from tests.support.edited_project import Project


def test_command_names_the_program_as_the_shell_finds_it(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    program = tmp_path / "my env" / "testbed"
    program.parent.mkdir()
    program.touch(0o755)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "argv", ["my env/testbed"])
    assert str(RunCommand(("x.yaml",))) == "'my env/testbed' run x.yaml"

    monkeypatch.setenv("PATH", str(program.parent))
    monkeypatch.setattr(sys, "argv", [str(program)])
    assert str(RunCommand(("x.yaml",))) == "testbed run x.yaml"


def test_note_in_a_report_names_no_installation(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    program = tmp_path / "testbed"
    program.touch(0o755)
    monkeypatch.setattr(sys, "argv", [str(program)])
    scope = find_scope(read_experiment(Project(tmp_path).file, only=["ssgd"]), tmp_path / "results")
    assert scope.action.startswith('"testbed run ')
