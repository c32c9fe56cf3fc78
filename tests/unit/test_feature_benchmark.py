"""Tests that `benchmarks/features` names every command and Python entry point."""

import runpy

import pytest
import typer

import testbed
from testbed.cli import app
from tests.support.cli import ROOT

pytestmark = pytest.mark.slow
CLASSES = {"Algorithm", "LabelledText", "Node", "Results", "UserError", "WhatIf"}
"""Types that functions take or return."""


def list_commands(group, prefix=""):
    for name, command in group.commands.items():
        if hasattr(command, "commands"):
            yield from list_commands(command, f"{name} ")
        elif not command.hidden:
            yield prefix + name


def test_each_feature_is_timed_or_has_a_reason():
    benchmark = runpy.run_path(str(ROOT / "benchmarks/features/cases.py"))
    names = [f"{name} " for name in (*(case.name for case in benchmark["CASES"]), *benchmark["NOT_TIMED"])]
    commands = list(list_commands(typer.main.get_command(app)))
    assert {"run", "network show"} <= set(commands)
    assert [command for command in commands if not any(name.startswith(f"{command} ") for name in names)] == []
    text = "".join(names).replace("(", " ")
    assert [name for name in testbed.__all__ if name not in CLASSES and f"tb.{name} " not in text] == []
