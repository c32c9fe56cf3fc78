"""Experiments written in Python: their own classes and functions become files, and faults read as those of files do."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path
from textwrap import dedent
from types import ModuleType

import numpy as np
import pytest

import testbed as tb
from testbed.node.algorithm_loader import algorithm_of_file
from testbed.scripting.run import read
from testbed.scripting.source_export import file_of
from testbed.spec.parsing.diagnostics import SpecError
from testbed.spec.user_code import function_of

SECTIONS = {
    "network": {"preset": "star", "workers": 2, "links": {"rate": "10 Mbit/s", "delay": "10 ms"}},
    "workload": {"data": "digits", "model": "softmax", "batch": 16, "lr": 0.1},
    "compute": {"step": "20 ms"},
    "algorithms": ["ssgd"],
    "horizon": {"time": "10 s", "evaluate_every": "1 s", "target": "90 %"},
}
SCRIPT = '''
import math as mathematics
from dataclasses import dataclass
from itertools import count

import numpy as np

import testbed as tb
from testbed.api import weighted_mean as mean

FACTOR, UNUSED = 1.0, np.zeros(3)


@dataclass(frozen=True)
class Settings:
    steps: int = 5


def scaled(vector):
    return np.float32(FACTOR * mathematics.sqrt(1)) * vector


class HalfAnIdea(tb.Algorithm[Settings]):
    """Averages."""

    Hyper = Settings
    roles = ("server",)

    async def server(self, node: tb.Node) -> None:
        model = node.initial_model()
        for version in count():
            await node.broadcast(node.workers, "model", model, version=version)
            changes = await node.gather("change", node.workers, version=version)
            model += scaled(mean([message.vector for message in changes]))
            node.snapshot(model, version + 1)

    async def worker(self, node: tb.Node) -> None:
        while True:
            pulled = await node.recv("model", node.server)
            trained = await node.train(pulled.vector, self.hyper.steps)
            await node.send(node.server, "change", trained - pulled.vector, version=pulled.version)


def net(data):
    from torch import nn

    return nn.Sequential(nn.Flatten(), nn.Linear(math_of(data.shape), data.classes))


def math_of(shape):
    return mathematics.prod(shape)
'''


@pytest.fixture
def script(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> ModuleType:
    """What a script defines that is being run."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    (tmp_path / "script.py").write_text(SCRIPT)
    running = ModuleType("__main__")
    running.__file__ = str(tmp_path / "script.py")
    monkeypatch.setitem(sys.modules, "__main__", running)
    exec(compile(SCRIPT, running.__file__, "exec"), vars(running))
    return running


def test_a_class_of_a_script_gets_a_file_with_all_that_it_needs(script: ModuleType) -> None:
    file = Path(file_of(script.HalfAnIdea))
    assert file.name == "half_an_idea.py"
    text = file.read_text()
    assert "UNUSED" not in text and "FACTOR = 1.0" in text
    kind = algorithm_of_file(file)
    assert (kind.__name__, kind.roles, kind.Hyper().steps) == ("HalfAnIdea", ("server",), 5)
    assert Path(file_of(script.HalfAnIdea)) == file  # so that finished runs are found again


def test_a_function_brings_the_functions_that_it_calls(script: ModuleType) -> None:
    assert function_of(file_of(script.net)).__globals__["math_of"]((1, 8, 8)) == 64


def test_what_has_no_form_in_a_file_is_named(script: ModuleType) -> None:
    script.FACTOR = np.ones(2)
    with pytest.raises(tb.UserError, match="scaled needs FACTOR, a ndarray, which cannot be written to a file"):
        file_of(script.HalfAnIdea)
    with pytest.raises(tb.UserError, match="a lambda cannot be used in an experiment"):
        file_of(lambda: None)
    with pytest.raises(tb.UserError, match="Settings is not a subclass of"):
        file_of(script.Settings)


def test_a_module_of_its_own_is_named_as_it_is(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "idea_in_a_file.py").write_text(SCRIPT)
    monkeypatch.syspath_prepend(str(tmp_path))
    import idea_in_a_file  # type: ignore[import-not-found]

    assert file_of(idea_in_a_file.HalfAnIdea) == str(tmp_path / "idea_in_a_file.py")
    assert file_of(idea_in_a_file.net) == f"{tmp_path}/idea_in_a_file.py:net"


@pytest.mark.parametrize(
    ("change", "message"),
    [
        (
            {"workload": {**SECTIONS["workload"], "model": "softmaxx"}},
            'x: workload.model: "softmaxx" is not a model',
        ),
        ({"colour": 3}, 'x: colour: "colour" is not a known key'),
        ({"algorithms": ["fedavgg"]}, 'x: algorithms[0]: "fedavgg" is not an algorithm; did you mean "fedavg"?'),
    ],
)
def test_faults_are_told_as_those_of_files_but_without_lines(change: dict[str, object], message: str) -> None:
    with pytest.raises(SpecError) as refused:
        read({"name": "x", **SECTIONS, **change})
    assert str(refused.value).startswith(message)


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"engine": "simm"}, '"simm" is not an engine; did you mean "sim"?'),
        ({"at_once": 0}, "at_once is 0; it must be a number of 1 or more"),
        ({"limit": -1}, "limit is -1; it must be a number of 1 or more"),
        ({"experiment": 3}, "3 is not an experiment; pass a file, a dict, or a testbed.Experiment"),
        ({"experiment": {"name": "x"}}, "x: network: is missing; write it like"),
        ({"experiment": SECTIONS}, 'an experiment from a dict needs a "name"'),
    ],
)
def test_wrong_calls_are_refused_before_anything_is_written(
    options: dict[str, object], message: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    with pytest.raises(tb.UserError) as refused:
        tb.run(**{"experiment": {"name": "x", **SECTIONS}, "engine": "sim", **options})
    assert str(refused.value).startswith(message)
    assert list(tmp_path.iterdir()) == []


def test_an_experiment_replaces_only_what_it_has_written(tmp_path: Path) -> None:
    (tmp_path / "mine.yaml").write_text("years of work")
    with pytest.raises(tb.UserError, match="exists already, and was not written by"):
        tb.Experiment("x", **SECTIONS).write(tmp_path / "mine.yaml")
    assert (tmp_path / "mine.yaml").read_text() == "years of work"
    for name in ("one", "two"):
        assert read(tb.Experiment(name, **SECTIONS).write(tmp_path / "x.yaml")).name == name


def test_python_and_yaml_say_the_same(tmp_path: Path) -> None:
    sections = {**SECTIONS, "seeds": range(1, 4), "compute": {"step": "20 ms", "slowdown": (1, np.int64(2))}}
    experiment = tb.Experiment("x", **sections)
    assert read(experiment).runs == read(experiment.write(tmp_path / "x.yaml")).runs
    assert [run.seed for run in read(experiment).runs] == [1, 2, 3]


def test_a_script_without_a_guard_runs_its_own_algorithm(tmp_path: Path) -> None:
    """Processes that run it once more would begin all anew, each in its turn."""
    experiment = f"""
    results = tb.run(tb.Experiment("idea", **{SECTIONS | {"algorithms": ["fedavg"]}!r}), engine="sim", progress=False)
    mine = tb.Experiment("idea", **{SECTIONS!r})
    mine.sections["algorithms"] = ["fedavg", HalfAnIdea]
    results = tb.run(mine, engine="sim", progress=False)
    print(sorted(results.metrics["algorithm"].unique()), list(results.summary["reached"]), results.answer)
    assert "<img" in results._repr_html_()
    """
    (tmp_path / "mine.py").write_text(SCRIPT + dedent(experiment))
    done = subprocess.run([sys.executable, "mine.py"], cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    assert done.stdout.startswith("['fedavg', 'half_an_idea'] [1, 1] ") and done.stdout.count("first") == 1
    assert (tmp_path / "results" / "idea-sim" / "report.html").is_file()
    with pytest.raises(tb.UserError, match=r"there is no folder .*/idea-sim; pass"):
        tb.load(tmp_path / "idea-sim")
    loaded = tb.load(tmp_path / "results" / "idea-sim")
    assert loaded.answer in done.stdout and set(loaded.runs["state"]) == {"done"}
