"""Tests for the layout of `--help` at 80 columns."""

import re

import pytest
from typer.testing import CliRunner

from testbed.cli import app
from testbed.paths import list_custom_templates, list_templates
from testbed.terminal.help import Heading


def render_help(monkeypatch: pytest.MonkeyPatch, *arguments: str) -> list[str]:
    monkeypatch.setenv("COLUMNS", "80")
    return CliRunner().invoke(app, [*arguments, "--help"]).stdout.splitlines()


def test_lists_one_command_per_line_by_section(monkeypatch: pytest.MonkeyPatch) -> None:
    lines = render_help(monkeypatch)
    listing = lines[lines.index(f"{Heading.RUN}:") :]
    rows = [line for line in listing if line.startswith("  ")]
    assert {line.split()[0] for line in rows} >= {"run", "new", "data", "claims", "doctor"}
    assert all(re.fullmatch(r"  [a-z-]+ +[A-Z].*\.", line) for line in rows)  # neither truncated nor wrapped
    assert [line for line in listing if line and line not in rows] == [f"{heading}:" for heading in Heading]


def test_lists_every_template_once_and_describes_the_main_ones(monkeypatch: pytest.MonkeyPatch) -> None:
    text = "\n".join(render_help(monkeypatch, "new", "experiment"))
    _, main, others = re.split(r"\n(?:Templates|Other templates.*):\n", text)
    described = re.findall(r"^  (\S+) +[A-Z].*\.$", main, re.MULTILINE)
    assert "lora" in described
    assert sorted(described + re.findall(r"[\w-]+", others)) == sorted(list_templates() | list_custom_templates())


def test_groups_run_options_into_sections(monkeypatch: pytest.MonkeyPatch) -> None:
    lines = render_help(monkeypatch, "run")
    headings = {number: line for number, line in enumerate(lines) if re.fullmatch(r"\w.*:", line) and number}
    assert [*headings.values()] == ["Arguments:", "Experiment options:", "Execution options:", "Options:"]
    assert max(map(len, lines)) <= 80 and not any("..." in line for line in lines)
    first, second = (next(n for n, line in enumerate(lines) if option in line) for option in ("--engine", "--results"))
    assert headings[max(n for n in headings if n < first)] == "Experiment options:"
    assert headings[max(n for n in headings if n < second)] == "Execution options:"


@pytest.mark.parametrize("command", [[], ["run"], ["new", "experiment"]])
def test_short_help(command: list[str]) -> None:
    result = CliRunner().invoke(app, [*command, "-h"])
    assert result.exit_code == 0 and "Usage:" in result.stdout


@pytest.mark.parametrize(
    ("word", "hint"), [("init", "testbed new"), ("sweep", "testbed run"), ("reprot", "'report'"), ("mini", "--help")]
)
def test_unknown_command_points_to_its_equivalent(word: str, hint: str) -> None:
    result = CliRunner().invoke(app, [word])
    assert result.exit_code == 2 and hint in result.output.splitlines()[-1]
