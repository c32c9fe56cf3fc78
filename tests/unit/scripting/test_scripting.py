"""Tests for experiments defined in Python, and for the export of their classes and functions."""

import importlib
import inspect
import subprocess
import sys
import threading
from dataclasses import astuple
from pathlib import Path
from textwrap import dedent
from types import ModuleType
from unittest.mock import patch

import numpy as np
import pytest

import testbed as tb
from testbed.node.algorithm_loader import load_algorithm_file
from testbed.paths import PROJECT
from testbed.scripting.experiment import parse_experiment
from testbed.spec.parsing.diagnostics import SpecError
from testbed.usercode.export import export_definition
from testbed.usercode.loader import load_function

SECTIONS = {
    "network": {"preset": "star", "workers": 2, "links": {"bandwidth": "10 Mbit/s", "delay": "10 ms"}},
    "workload": {"data": "digits", "model": "softmax", "batch_size": 16, "lr": 0.1},
    "compute": {"step": "20 ms"},
    "algorithms": ["ssgd"],
    "horizon": {"time": "10 s", "evaluate_every": "1 s", "target": "90%"},
}
SCRIPT = '''
import math as pymath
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
    return np.float32(FACTOR * pymath.sqrt(1)) * vector


class LocalAverage(tb.Algorithm[Settings]):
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

    return nn.Sequential(nn.Flatten(), nn.Linear(count_features(data.shape), data.num_classes))


def count_features(shape):
    return pymath.prod(shape)
'''


@pytest.fixture
def script(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> ModuleType:
    """A fake `__main__` module that has executed `SCRIPT`."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    (tmp_path / "script.py").write_text(SCRIPT)
    module = ModuleType("__main__")
    module.__file__ = str(tmp_path / "script.py")
    monkeypatch.setitem(sys.modules, "__main__", module)
    exec(compile(SCRIPT, module.__file__, "exec"), vars(module))
    return module


def test_exports_class_with_dependencies(script: ModuleType) -> None:
    file = Path(export_definition(script.LocalAverage))
    assert file.name == "local_average.py"
    text = file.read_text()
    assert "UNUSED" not in text and "FACTOR = 1.0" in text
    cls = load_algorithm_file(file)
    assert (cls.__name__, cls.roles, cls.Hyper().steps) == ("LocalAverage", ("server",), 5)
    assert Path(export_definition(script.LocalAverage)) == file  # a stable path keeps finished runs valid


def test_exports_function_with_callees(script: ModuleType) -> None:
    assert load_function(export_definition(script.net)).__globals__["count_features"]((1, 8, 8)) == 64


def test_rejects_unexportable_values(script: ModuleType) -> None:
    script.FACTOR = threading.Lock()
    with pytest.raises(tb.UserError, match="scaled uses FACTOR, an object of type lock that cannot be sent"):
        export_definition(script.LocalAverage)
    with pytest.raises(tb.UserError, match="Settings is not a subclass of"):
        export_definition(script.Settings)


def test_references_module_in_place(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "idea_in_a_file.py").write_text(SCRIPT)
    monkeypatch.syspath_prepend(str(tmp_path))
    import idea_in_a_file  # type: ignore[import-not-found]

    assert export_definition(idea_in_a_file.LocalAverage) == str(tmp_path / "idea_in_a_file.py")
    assert export_definition(idea_in_a_file.net) == f"{tmp_path}/idea_in_a_file.py:net"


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
def test_errors_omit_line_numbers(change: dict[str, object], message: str) -> None:
    with pytest.raises(SpecError) as excinfo:
        parse_experiment({"name": "x", **SECTIONS, **change})
    assert str(excinfo.value).startswith(message)


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"engine": "simm"}, '"simm" is not an engine; did you mean "sim"?'),
        ({"jobs": 0}, "invalid jobs: expected a number >= 1, got 0"),
        ({"timeout": 0}, "invalid timeout: expected a number >= 1, got 0"),
        ({"experiment": 3}, "3 is not an experiment; pass a file, a dict, or a testbed.Experiment"),
        ({"experiment": {"name": "x"}}, "x: network: missing required key; "),
        ({"experiment": SECTIONS}, 'an experiment dict requires a "name"'),
    ],
)
def test_rejects_invalid_arguments_before_writing(
    options: dict[str, object], message: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    with pytest.raises(tb.UserError) as excinfo:
        tb.run(**{"experiment": {"name": "x", **SECTIONS}, "engine": "sim", **options})
    assert str(excinfo.value).startswith(message)
    assert list(tmp_path.iterdir()) == []


def test_passes_options() -> None:
    with patch("testbed.runner.experiment.run_experiment") as run_experiment:
        tb.run(tb.Experiment("x", **SECTIONS), engine="sim", progress=False, jobs=3, timeout=90, rerun_stale=True)
    assert astuple(run_experiment.call_args.args[2])[:4] == (3, 90, False, True)


def test_experiment_accepts_key_aliases() -> None:
    network = {"preset": "star", "workers": 2, "links": {"bandwidth": "7 Mbit/s", "delay": "10 ms"}}
    workload = {"data": "digits", "model": "softmax", "batch_size": 8, "lr": 0.1, "optimizer": "adamw"}
    (run,) = parse_experiment(tb.Experiment("x", **SECTIONS | {"network": network, "workload": workload})).runs
    assert (run.network.links[0].forward.rate, run.workload.batch_size, run.workload.optimiser) == (7e6, 8, "adamw")


def test_write_overwrites_only_generated_files(tmp_path: Path) -> None:
    (tmp_path / "mine.yaml").write_text("years of work")
    with pytest.raises(tb.UserError, match="already exists and was not written by"):
        tb.Experiment("x", **SECTIONS).write(tmp_path / "mine.yaml")
    assert (tmp_path / "mine.yaml").read_text() == "years of work"
    for name in ("one", "two"):
        assert parse_experiment(tb.Experiment(name, **SECTIONS).write(tmp_path / "x.yaml")).name == name


def test_yaml_round_trip(tmp_path: Path) -> None:
    sections = {**SECTIONS, "seeds": range(1, 4), "compute": {"step": "20 ms", "slowdown": (1, np.int64(2))}}
    experiment = tb.Experiment("x", **sections)
    assert parse_experiment(experiment).runs == parse_experiment(experiment.write(tmp_path / "x.yaml")).runs
    assert [run.seed for run in parse_experiment(experiment).runs] == [1, 2, 3]


@pytest.mark.exhaustive
def test_script_works_without_main_guard(tmp_path: Path) -> None:
    """Child processes must not re-import the script, which would start the experiment recursively."""
    experiment = f"""
    results = tb.run(tb.Experiment("idea", **{SECTIONS | {"algorithms": ["fedavg"]}!r}), engine="sim", progress=False)
    mine = tb.Experiment("idea", **{SECTIONS!r})
    mine.sections["algorithms"] = ["fedavg", LocalAverage]
    results = tb.run(mine, engine="sim", progress=False)
    print(sorted(results.metrics["algorithm"].unique()), list(results.summary["reached"]), results.answer)
    assert "<img" in results._repr_html_()
    """
    (tmp_path / "mine.py").write_text(SCRIPT + dedent(experiment))
    result = subprocess.run([sys.executable, "mine.py"], cwd=tmp_path, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stderr
    assert result.stdout.startswith("['fedavg', 'local_average'] [1, 1] ") and result.stdout.count("90%") == 1
    assert (tmp_path / "results" / "idea-sim" / "report.html").is_file()
    with pytest.raises(tb.UserError, match=r"no such directory: .*/idea-sim; pass"):
        tb.load(tmp_path / "idea-sim")
    loaded = tb.load(tmp_path / "results" / "idea-sim")
    assert loaded.answer in result.stdout and set(loaded.runs["state"]) == {"done"}


def iter_documented_values():
    for section in (PROJECT / "docs/api.md").read_text().split("\n## ")[1:]:
        if (name := section.partition("\n")[0]).startswith("testbed"):
            module = importlib.import_module(name)
            yield from (getattr(module, entry.partition("\n")[0]) for entry in section.split("\n### ")[1:])


def test_public_signatures_can_be_inspected():
    functions = []
    for value in iter_documented_values():
        functions.append(value)
        if inspect.isclass(value):
            members = inspect.getmembers(value)
            functions += [getattr(item, "fget", item) for key, item in members if key[0] != "_" or key == "__init__"]
    functions = list(filter(inspect.isfunction, functions))
    assert len(functions) > 100
    for function in functions:
        inspect.signature(function)
