"""Tests for the spellings of options, and for `--log-level`."""

import logging
import re
from pathlib import Path

import pytest
from typer.testing import CliRunner

from testbed.cli import app
from testbed.runner.experiment import ExecutionOptions, Outcome
from testbed.scripting.sections import TOOL_SECTIONS
from tests.support.cli_cases import EXPERIMENT, expect_error


@pytest.mark.parametrize("flags", ["--jobs 3 --timeout 70 --rerun-stale", "-j3 --timeout=70 --rerun-stale"])
def test_short_and_long_spellings_set_same_options(flags: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    received = []

    def record(sweep: object, results: Path, options: ExecutionOptions, listener: object) -> Outcome:
        received.append(options)
        return Outcome(0, None)

    monkeypatch.setattr("testbed.runner.experiment.run_experiment", record)
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    assert CliRunner().invoke(app, ["run", str(tmp_path / "x.yaml"), *flags.split()]).exit_code == 0
    assert received == [ExecutionOptions(3, 70.0, False, True, sections=TOOL_SECTIONS)]


@pytest.mark.parametrize(
    "command",
    [
        "run x.yaml --at-once 2", "run x.yaml --again", "run x.yaml --limit 9", "advise star --among ssgd",
        "exec x.yaml --on w1", "exec x.yaml --step 1s", "export x --into y", "trace x --out y", "atlas --page y",
        "measure-step mlp --write y", "measure-step mlp --batch 8", "models --data digits",
        "new algorithm x --folder y", "new experiment x --like quickstart",
    ],
)  # fmt: skip
def test_former_option_is_refused(command: str) -> None:
    result = CliRunner().invoke(app, command.split())
    option = next(word for word in command.split() if word.startswith("--"))
    assert result.exit_code == 2 and re.search(rf"No such option:? '?{option}\b", result.output)


@pytest.mark.parametrize(
    ("template", "levels"),
    [
        ("--log-level debug data get {}", ["DEBUG", "INFO", "WARNING"]),
        ("data --log-level INFO get {}", ["INFO", "WARNING"]),
        ("data get {} --log-level warning", ["WARNING"]),
        ("--log-level debug data get {} --log-level error", []),
    ],
)
def test_log_level_applies_in_any_position(template: str, levels: list[str], monkeypatch: pytest.MonkeyPatch) -> None:
    logger = logging.getLogger("testbed")

    def install(name: str, path: Path | None) -> str:
        for level in (logging.DEBUG, logging.INFO, logging.WARNING):
            logger.getChild("probe").log(level, "message")
        return name

    monkeypatch.setattr("testbed.commands.data._install", install)
    monkeypatch.setattr(logger, "handlers", [])
    previous = logger.level
    result = CliRunner().invoke(app, template.format("digits").split())
    logger.setLevel(previous)
    assert (result.exit_code, result.stdout) == (0, "digits\n")
    assert re.findall(r"(\w+) testbed.probe: message", result.stderr) == levels


def test_rejects_unknown_log_level(tmp_path: Path) -> None:
    assert "Invalid value for '--log-level'" in expect_error(tmp_path, "profiles", "--log-level", "loud")
