"""Tests for the exact error messages that the CLI prints for invalid input."""

from pathlib import Path

import pytest

from testbed.node.algorithm_loader import list_algorithm_names
from tests.support.cli_cases import EXPERIMENT, expect_error

IDEA = '''\
"""An idea."""

from dataclasses import dataclass

from testbed.api import Algorithm, Node


@dataclass(frozen=True)
class Hyper:
    beta: float = 0.9


class Idea(Algorithm[Hyper]):
    Hyper = Hyper

    async def worker(self, node: Node) -> None:
        pass
'''
DELAY = "delay: 10 ms}"
"""Anchor for appending keys to the network section on line 2."""
HOSTS = "Choices: server, w1, w2."
ALGORITHMS = f"Choices: {', '.join(list_algorithm_names())}."
ENGINES = "Choices: hosts, live, sim, virtual."
SETTINGS_HINT = 'use a name with optional hyperparameters, e.g. "fedavg: {local_steps: 10}".'
NAME_HINT = 'use up to 30 lower-case letters, digits and "_", starting with a letter'


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    """Project directory with a valid algorithm, a broken algorithm and an experiment."""
    (tmp_path / "sub").mkdir()
    (tmp_path / "idea.py").write_text(IDEA)
    (tmp_path / "broken.py").write_text(IDEA.replace("class Idea(", "class Idea(("))
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    return tmp_path


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        (DELAY, f"{DELAY}, roles: w1",
         '2: network.roles: expected a mapping of roles to hosts such as {monitor: w1}, got "w1".'),
        (DELAY, f"{DELAY}, roles: {{monitor: }}",
         "2: network.roles.monitor: expected a host or a list of hosts such as [w1, w2], got an empty value."),
        (DELAY, f"{DELAY}, roles: {{gg: [w1, W2]}}",
         f'2: network.roles.gg[1]: "W2" is not a host of this network; did you mean "w2"? {HOSTS}'),
        (DELAY, f"{DELAY}, roles: {{gg: [w1, w1]}}", '2: network.roles.gg[1]: duplicate host "w1".'),
        (DELAY, f"{DELAY}, roles: {{worker: w1}}",
         '2: network.roles.worker: reserved role name; list workers under "network.workers".'),
        (DELAY, f"{DELAY}, roles: {{class: w1}}",
         '2: network.roles.class: invalid role "class"; use the name of an algorithm method, e.g. "monitor".'),
        (DELAY, f"{DELAY}, role: {{gg: w1}}", '2: network.role: "role" is not a known key; did you mean "roles"?'),
        ("{preset: star, workers: 2, links: {bandwidth: 10 Mbit/s, delay: 10 ms}}",
         "{sites: {a: {hosts: [s, w1]}}, server: [s, w1]}",
         "2: network.server: expected a string, got a list."),
        ("seeds: 1..3", "failures: {w1: }", '6: failures.w1: expected a duration such as "20 ms", got an empty value.'),
        ("seeds: 1..3", "failures: {w1: 5 s, W2: 6 s}",
         f'6: failures.W2: "W2" is not a participating host; did you mean "w2"? {HOSTS}'),
        ("seeds: 1..3", "failures: {w1: -1 s}", '6: failures.w1: must not be negative, got "-1 s".'),
        ("seeds: 1..3", "failures: {w1: [1 s, 2 s]}",
         '6: failures.w1[1]: overlaps the outage from 1 s onwards; give that one a "duration".'),
        ("compute: {", "compute: {flops: 1 TFLOP/s, ",
         '4: compute.flops: "step" and "flops" are alternatives; remove one of them.'),
        ("seeds: 1..3", "failures:", '6: failures: missing value; use e.g. "failures: {w3: 30 s}".'),
        ("seeds: 1..3", "failure: {w1: 1 s}",
         '6: failure: "failure" is not a known key; did you mean "failures"?'),
        ("seeds: 1..3", "momentum: 0.9",
         '6: momentum: belongs in "workload"; move it there (in a matrix, use "workload.momentum").'),
        ("seeds: 1..3", "sim: false",
         "6: sim: expected a mapping such as {slow_start: false, model: flow}, got false."),
        ("seeds: 1..3", 'sim: {slow_start: "no"}', '6: sim.slow_start: expected true or false, got "no".'),
        ("seeds: 1..3", "simm: {}", '6: simm: "simm" is not a known key; did you mean "sim"?'),
        ("seeds: 1..3", "engine: simm", f'6: engine: "simm" is not a valid value; did you mean "sim"? {ENGINES}'),
        ("seeds: 1..3", "engine: 3", f"6: engine: 3 is not a valid value. {ENGINES}"),
        ("seeds: 1..3", "engine: [sim]", f"6: engine: a list is not a valid value. {ENGINES}"),
        ("seeds: 1..3", "engine:", '6: engine: missing value; use e.g. "engine: virtual".'),
        ("[ssgd", "[./idee.py", '5: algorithms[0]: no such file: idee.py; check the path. Did you mean "idea.py"?'),
        ("[ssgd", "[./idea.py:Idea",
         '5: algorithms[0]: no such file: idea.py:Idea; check the path. '
         'Name only the file, without its class: "./idea.py".'),
        ("[ssgd", "[./idea",
         '5: algorithms[0]: no such file: idea; check the path. For the local file, use "./idea.py".'),
        ("[ssgd", "[idea",
         f'5: algorithms[0]: "idea" is not an algorithm. {ALGORITHMS} For the local file, use "./idea.py".'),
        ("[ssgd", "[fedavg.py",
         "5: algorithms[0]: no such file: fedavg.py; check the path. "
         'For the built-in algorithm, use "fedavg".'),
        ("[ssgd", "[fedavgg", '5: algorithms[0]: "fedavgg" is not an algorithm; did you mean "fedavg"?'),
        ("[ssgd, {fedavg: {local_steps: 5}}]", "\n- fedavg {local_steps: 3}",
         f"6: algorithms[0]: missing colon after the name; {SETTINGS_HINT}"),
        ("[ssgd", "[{fedavg: , local_steps: 3}",
         f"5: algorithms[0]: hyperparameters must be indented below the name; {SETTINGS_HINT}"),
        ("[ssgd", "[./sub", "5: algorithms[0]: sub is a directory; expected a Python file."),
        ("[ssgd", "[./broken.py", "5: algorithms[0]: broken.py:13: syntax error: invalid syntax."),
        ("[ssgd", "[./idea.py: {bta: 1}",
         '5: algorithms[0]["./idea.py"].bta: "bta" is not a hyperparameter; did you mean "beta"? Choices: beta.'),
    ],
)  # fmt: skip
@pytest.mark.slow
def test_rejects_invalid_experiment_key(folder: Path, old: str, new: str, message: str) -> None:
    assert old in EXPERIMENT
    (folder / "x.yaml").write_text(EXPERIMENT.replace(old, new, 1))
    assert expect_error(folder, "run", "x.yaml", "--engine", "sim") == f"x.yaml:{message}\n"


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["run", "x.yaml", "--engine", "simm"], f'"simm" is not an engine; did you mean "sim"? {ENGINES}'),
        (["check", "x.yaml", "--engine", "vitual"], f'"vitual" is not an engine; did you mean "virtual"? {ENGINES}'),
        (["report", "x.yaml", "--engine", "ns3"], f'"ns3" is not an engine. {ENGINES}'),
    ],
)
def test_rejects_unknown_engine(folder: Path, arguments: list[str], message: str) -> None:
    lines = expect_error(folder, *arguments).splitlines()
    assert lines[-1] == f"Error: Invalid value for '--engine': {message}"
    assert len([line for line in lines if line.startswith("Error")]) == 1


@pytest.mark.parametrize("command", ["run", "report", "calibrate"])
def test_rejects_overlong_results_path(folder: Path, command: str) -> None:
    lines = expect_error(folder, command, "x.yaml", "--results", 300 * "x").splitlines()
    assert lines[-1] == "Error: Invalid value for '--results': File name too long; use another path"


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["new", "algorithm", "MyIdea"], f'invalid algorithm name "MyIdea"; {NAME_HINT}, e.g. my_idea'),
        (["new", "algorithm", "next-one.py"], f'invalid algorithm name "next-one.py"; {NAME_HINT}, e.g. next_one'),
        (["new", "algorithm", "SSGD"], f'invalid algorithm name "SSGD"; {NAME_HINT}, e.g. my_idea'),
        (["new", "algorithm", "class"],
         'invalid algorithm name "class": reserved Python keyword; use e.g. "class_idea"'),
        (["new", "algorithm", "idea"], "idea.py already exists; choose another name or another --directory"),
        (["algorithms", "./idee.py"], 'no such file: idee.py; check the path. Did you mean "idea.py"?'),
        (["algorithms", "./broken.py"], "broken.py:13: syntax error: invalid syntax"),
        (["algorithms", "sub/"], "sub is a directory; expected a Python file"),
    ],
)  # fmt: skip
def test_rejects_invalid_algorithm(folder: Path, arguments: list[str], message: str) -> None:
    assert expect_error(folder, *arguments) == f"{message}\n"
