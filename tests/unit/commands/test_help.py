"""`--help` on a terminal of 80 columns."""

from __future__ import annotations

import re

import pytest
from typer.testing import CliRunner

from testbed.cli import app
from testbed.terminal.help import Heading


def shown(monkeypatch: pytest.MonkeyPatch, *arguments: str) -> list[str]:
    monkeypatch.setenv("COLUMNS", "80")
    return CliRunner().invoke(app, [*arguments, "--help"]).stdout.splitlines()


def test_every_command_has_a_line_of_its_own_below_its_heading(monkeypatch: pytest.MonkeyPatch) -> None:
    lines = shown(monkeypatch)
    listed = lines[lines.index(f"{Heading.RUN}:") :]
    rows = [line for line in listed if line.startswith("  ")]
    assert {line.split()[0] for line in rows} >= {"run", "new", "data", "claims", "doctor"}
    assert all(re.fullmatch(r"  [a-z-]+ +[A-Z].*\.", line) for line in rows)  # neither cut nor wrapped
    assert [line for line in listed if line and line not in rows] == [f"{heading}:" for heading in Heading]


def test_options_of_run_are_listed_by_purpose(monkeypatch: pytest.MonkeyPatch) -> None:
    lines = shown(monkeypatch, "run")
    headings = {number: line for number, line in enumerate(lines) if re.fullmatch(r"\w.*:", line) and number}
    assert [*headings.values()] == ["Arguments:", "What is run:", "Where, and for how long:", "Options:"]
    assert max(map(len, lines)) <= 80 and not any("..." in line for line in lines)
    first, second = (next(n for n, line in enumerate(lines) if option in line) for option in ("--engine", "--results"))
    assert headings[max(n for n in headings if n < first)] == "What is run:"
    assert headings[max(n for n in headings if n < second)] == "Where, and for how long:"
