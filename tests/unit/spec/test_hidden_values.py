"""Tests that specs and commands are stored and compared without their credentials."""

import shlex
from dataclasses import replace
from itertools import product

import pytest

from testbed.record.spec_diff import diff_specs
from testbed.spec.loader.masked_settings import mask_command
from testbed.spec.run import AlgorithmConfig, ProgramSpec, RunSpec
from testbed.spec.spec_yaml import read_spec_yaml, write_spec_yaml
from tests.support.result_factory import make_run_spec

VALUES = ("PLANTED", "PLANTED two=é")


def make_run(command: str, *env: str) -> RunSpec:
    algorithm = AlgorithmConfig("client", "client", programs=(ProgramSpec(command, env=env),))
    return replace(make_run_spec("client", 1), algorithm=algorithm)


@pytest.mark.parametrize("channel", ["value", "name", "command"])
def test_stored_spec_differs_only_if_the_value_does(channel: str, monkeypatch: pytest.MonkeyPatch) -> None:
    def build(value: str) -> RunSpec:
        monkeypatch.setenv("SITE", value)
        if channel == "command":
            return make_run(f"HF_TOKEN={shlex.quote(value)} python train.py")
        return make_run("python train.py", "SITE" if channel == "name" else f"HF_TOKEN={value}")

    for old, new in product(VALUES, repeat=2):
        text = write_spec_yaml(build(old))
        requested = build(new)
        for other in (requested, read_spec_yaml(write_spec_yaml(requested))):
            changes = diff_specs(read_spec_yaml(text), other)
            assert len(changes) == (old != new)
            assert "PLANTED" not in f"{text} {changes}"


def test_value_can_move_from_the_file_to_the_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    stored = make_run("true", "SITE=north")
    monkeypatch.setenv("SITE", "north")
    assert diff_specs(stored, make_run("true", "SITE")) == []
    monkeypatch.setenv("SITE", "south")
    assert diff_specs(stored, make_run("true", "SITE")) == ["algorithm.programs.env.SITE: <hidden> -> <another value>"]


@pytest.mark.parametrize(
    "setting",
    [
        "programs[0].env.NAME=PLANTED",
        "programs.a.env={NAME: PLANTED, B: 1}",
        "programs.a.env=[B, NAME=PLANTED]",
        "programs={a: [{run: ls, env: {NAME: 'x PLANTED'}}]}",
        "programs.a.run=NAME=PLANTED python train.py",
        "matrix.programs.a.env.NAME=[PLANTED, b]",
        "matrix.programs.a.env.NAME={alice: PLANTED}",
        "matrix={account: {alice: {programs.a.env.NAME: PLANTED}}}",
    ],
)
def test_command_is_masked_only_for_credentials(setting: str) -> None:
    command = shlex.join(["testbed", "run", "x.yaml", "--set", setting])
    masked = mask_command(command.replace("NAME", "API_KEY"))
    assert "PLANTED" not in masked and "API_KEY" in masked
    assert mask_command(masked) == masked
    harmless = command.replace("NAME", "MAX_TOKENS")
    assert mask_command(harmless) == harmless
