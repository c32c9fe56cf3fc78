"""Tests for custom algorithms that an experiment references by path."""

import hashlib
import json
import subprocess
import sys
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from testbed.node.algorithm_loader import AlgorithmLoadError, build_catalogue, find_algorithm, make_algorithm
from testbed.record.provenance.environment import collect_environment, hash_algorithm
from testbed.record.run_dir import RunDir
from testbed.spec.loader.expand import expand
from testbed.spec.loader.experiment import Experiment
from testbed.spec.parsing.diagnostics import SpecError
from testbed.spec.run import AlgorithmConfig
from testbed.spec.spec_yaml import read_spec_yaml, write_spec_yaml
from tests.support.small_experiment import load_experiment

EXPERIMENT = """\
network: {preset: star, workers: 2, links: {bandwidth: 10 Mbit/s, delay: 10 ms}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 20 ms}
horizon: {time: 10 s, evaluate_every: 1 s, target: 90%}
algorithms:
"""

SOURCE = '''\
"""An idea."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated, Literal

from annotated_types import Ge, Lt

from testbed.api import Algorithm, Node


@dataclass(frozen=True)
class Inner:
    depth: float = 1.0


@dataclass(frozen=True)
class Hyper:
    beta: Annotated[float, Ge(0), Lt(1)] = 0.9
    groups: tuple[tuple[int, ...], ...] = ()
    names: frozenset[str] = frozenset()
    pair: tuple[int, float] | None = None
    bounds: dict[str, float] | None = None
    kind: Literal["a", "b"] = "a"
    inner: Inner = Inner()
    open: int | float | None = None
    either: str | tuple[int, ...] = ""


class Idea(Algorithm[Hyper]):
    """Nothing much."""

    Hyper = Hyper
    roles = ("monitor",)

    async def monitor(self, node: Node) -> None:
        node.log("beat", 1)

    async def worker(self, node: Node) -> None:
        node.log("beat", 1)
'''


def load(folder: Path, entries: str) -> Experiment:
    (folder / "x.yaml").write_text(EXPERIMENT + entries)
    return load_experiment(folder / "x.yaml", build_catalogue())


def get_error(folder: Path, entries: str) -> str:
    with pytest.raises(SpecError) as excinfo:
        load(folder, entries)
    (diagnostic,) = excinfo.value.diagnostics
    return str(diagnostic)


def make_choice(path: Path, **hyper: Any) -> AlgorithmConfig:
    return AlgorithmConfig(path.stem, path.stem, hyper, str(path))


def test_algorithms_are_imported_lazily() -> None:
    """NetMax depends on an LP solver that is slow to import."""
    code = (
        "import sys; from testbed.node.algorithm_loader import build_catalogue; "
        "known = build_catalogue().algorithms; "
        "known['ssgd'], 'netmax' in known; print(sorted(name for name in sys.modules if name[:11] == 'algorithms.'))"
    )
    output = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True).stdout
    assert output == "['algorithms.ssgd']\n"


def test_path_is_relative_to_experiment_file(tmp_path: Path) -> None:
    (tmp_path / "ideas").mkdir()
    (tmp_path / "here").mkdir()
    idea = tmp_path / "ideas" / "my_idea.py"
    idea.write_text(SOURCE)
    (tmp_path / "here" / "my_idea.py").write_text(SOURCE.replace("0.9", "0.8"))
    entries = "- ./my_idea.py\n- {use: ../ideas/my_idea.py, label: mine, beta: 0.5}\n- ssgd\n"
    choices = load(tmp_path / "here", entries).algorithms
    assert choices == (
        AlgorithmConfig("my_idea", "my_idea", {}, str(tmp_path / "here" / "my_idea.py")),
        AlgorithmConfig("my_idea", "mine", {"beta": 0.5}, str(idea)),
        AlgorithmConfig("ssgd", "ssgd"),
    )
    bare = load(tmp_path / "here", "- my_idea.py: {beta: 0}\n").algorithms
    assert bare == (AlgorithmConfig("my_idea", "my_idea", {"beta": 0.0}, str(tmp_path / "here" / "my_idea.py")),)


def test_custom_algorithm_spec_round_trips(tmp_path: Path) -> None:
    (tmp_path / "idea.py").write_text(SOURCE)
    settings = "{names: [b, a], pair: [1, 2], groups: [[1], [2, 3]], bounds: {w1: 3}, either: [1], kind: b}"
    (run,) = expand(load(tmp_path, f"- ./idea.py: {settings}\n"))
    assert run.algorithm.hyper == {
        "names": ["a", "b"], "pair": [1, 2.0], "groups": [[1], [2, 3]], "bounds": {"w1": 3.0}, "either": [1],
        "kind": "b",
    }  # fmt: skip
    assert load(tmp_path, "- ./idea.py: {either: word}\n").algorithms[0].hyper == {"either": "word"}
    assert read_spec_yaml(write_spec_yaml(run)) == run


def test_hyperparameters_are_converted_to_declared_types(tmp_path: Path) -> None:
    path = tmp_path / "idea.py"
    path.write_text(SOURCE)
    settings = {
        "groups": [[1], [2, 3]],
        "names": ["a"],
        "bounds": {"w1": 3},
        "inner": {"depth": 2},
        "kind": "b",
        "either": [1],
    }
    algorithm: Any = make_algorithm(make_choice(path, beta=0, pair=[1, 2], open=4, **settings))
    hyper = algorithm.hyper
    assert (hyper.groups, hyper.names, hyper.pair) == (((1,), (2, 3)), frozenset({"a"}), (1, 2.0))
    assert (hyper.bounds, hyper.kind, hyper.open) == ({"w1": 3.0}, "b", 4)
    assert [type(v) for v in (hyper.beta, hyper.pair[1], hyper.bounds["w1"], hyper.inner.depth)] == [float] * 4
    assert type(hyper.open) is int
    assert hyper.either == (1,)
    default: Any = make_algorithm(make_choice(path, pair=None))
    assert default.hyper == find_algorithm(make_choice(path)).Hyper()


def test_same_named_files_are_isolated_and_imported_once(tmp_path: Path) -> None:
    paths = [tmp_path / name / "idea.py" for name in ("a", "b")]
    for index, path in enumerate(paths):
        path.parent.mkdir()
        path.write_text(SOURCE.replace("0.9", f"0.{index}"))
    classes = [find_algorithm(make_choice(path)) for path in paths]
    assert [cls.Hyper().beta for cls in classes] == [0.0, 0.1]
    paths[0].write_text("raise SystemExit")
    assert find_algorithm(make_choice(paths[0])) is classes[0]
    assert not list(tmp_path.rglob("__pycache__"))


def test_failed_import_is_not_cached(tmp_path: Path) -> None:
    path = tmp_path / "idea.py"
    path.write_text("x = 1 / 0\n")
    before = set(sys.modules)
    with pytest.raises(AlgorithmLoadError):
        find_algorithm(make_choice(path))
    assert not [name for name in set(sys.modules) - before if str(path) in name]
    path.write_text(SOURCE)
    assert find_algorithm(make_choice(path)).__name__ == "Idea"


MONITOR = '    async def monitor(self, node: Node) -> None:\n        node.log("beat", 1)\n\n'


@pytest.mark.parametrize(
    ("old", "new", "location", "expected"),
    [
        ("Nothing much.", 'Nothing"', ":32: syntax error: ", "unterminated string literal"),
        ("import Ge, Lt\n", "import Ge, Lt\nimport nowhere\n", ":9: ", "no module named nowhere; install it"),
        ("import Ge, Lt\n", "import Ge, Lt, Gee\n", ":8: ", "ImportError: cannot import name 'Gee'"),
        ("import Ge, Lt\n", "import Ge, Lt\nassert 1 > 2\n", ":9: ", "AssertionError"),
        ("import Ge, Lt\n", "import Ge, Lt\nraise SystemExit(3)\n", ":9: ", "SystemExit: 3"),
        ("(Algorithm[Hyper])", "", ": defines no subclasses of testbed.api.Algorithm", "expected one"),
        ("class Idea", "class Other(Algorithm[Hyper]):\n    pass\n\n\nclass Idea", ": defines 2", "Other, Idea"),
        (MONITOR, "", ': Idea has no method for the role "monitor"', 'define "async def monitor(self, node: Node)'),
        ("async def monitor", "def monitor", ": Idea.monitor is not a coroutine", "async def monitor"),
        ("async def worker", "def worker", ": Idea.worker is not a coroutine", "async def worker"),
        ("async def worker(self, node: Node)", "async def worker(self)", ": Idea.worker", "take only the node"),
        (MONITOR, f"    def __init__(self, a, b): ...\n{MONITOR}", ": Idea.__init__", "def __init__(self, hyper)"),
        ("def worker", "def other", ': Idea has no method for the role "worker"', "async def worker"),
        ('("monitor",)', '("monitor")', ": Idea.roles is 'monitor'", 'expected a tuple of names, such as roles = ('),
        ('("monitor",)', '("monitor", "worker")', ': Idea.roles includes the implicit role "worker"', "remove it"),
        ('("monitor",)', '("monitor", "monitor")', ": Idea.roles is ", "remove the duplicates"),
        ("@dataclass(frozen=True)\nclass Hyper", "class Hyper", ": Idea.Hyper is not a dataclass", "frozen=True"),
        ("@dataclass(frozen=True)\nclass Hyper", "@dataclass\nclass Hyper", ": Idea.Hyper is not frozen", "frozen"),
        ("    Hyper = Hyper\n", "", ": Idea is an Algorithm[Hyper]", 'add "Hyper = Hyper" to the class'),
        ("    beta:", "    label: int = 1\n    beta:", ": Idea.Hyper.label", "rename it"),
        ("    beta:", "    x: Unknown = 1\n    beta:", ": Idea.Hyper has an unresolvable", "'Unknown' is not defined"),
    ],
)  # fmt: skip
def test_rejects_invalid_algorithm_file(tmp_path: Path, old: str, new: str, location: str, expected: str) -> None:
    assert SOURCE.count(old) == 1
    path = tmp_path / "idea.py"
    path.write_text(SOURCE.replace(old, new))
    message = get_error(tmp_path, "- ssgd\n- ./idea.py: {}\n")
    assert message.startswith(f'{tmp_path}/x.yaml:7: algorithms[1]["./idea.py"]: {path}{location}')
    assert expected in message
    assert "\n" not in message


@pytest.mark.parametrize(
    ("entry", "location", "expected"),
    [
        ("./absent.py", "", "no such file: {folder}/absent.py; check the path."),
        (
            "./ssgd.py",
            "",
            'no such file: {folder}/ssgd.py; check the path. For the built-in algorithm, use "s',
        ),
        ("ideas/", "", "{folder}/ideas is a directory; expected a Python file."),
        ("idea.py/x.py", "", "cannot read {folder}/idea.py/x.py: Not a directory; check the path."),
        ("./" + "x" * 300 + ".py", "", "x.py: File name too long; check the path."),
        ('"./\\0.py"', "", "null character"),
        ("./bytes.py", "", "{folder}/bytes.py"),
        (
            "./my idea.py",
            "",
            'invalid label "my idea"; set a label, e.g. {{use: {folder}/my idea.py, label: mine}}.',
        ),
        ("{use: ./idea.py, label: a/b}", ".label", 'invalid label "a/b"; use up to 64 letters'),
        ("{use: ./idea.py, bata: 1}", ".bata", '"bata" is not a hyperparameter; did you mean "beta"?'),
        ("{./idea.py: {beta: 1}}", '["./idea.py"].beta', "must be less than 1, got 1."),
        ("{./idea.py: 3}", '["./idea.py"]', "expected a mapping, got 3"),
        ("{./odd.py: {}}", '["./odd.py"]', "unsupported type in Hyper"),
        ("{use: 3}", "", '"3" is not an algorithm'),
    ],
)
def test_rejects_invalid_entry(tmp_path: Path, entry: str, location: str, expected: str) -> None:
    (tmp_path / "ideas").mkdir()
    (tmp_path / "bytes.py").write_bytes(b"x = '\xff'\n")
    (tmp_path / "odd.py").write_text(SOURCE.replace("    kind:", "    odd: Node | None = None\n    kind:"))
    for name in ("idea.py", "my idea.py"):
        (tmp_path / name).write_text(SOURCE)
    message = get_error(tmp_path, f"- {entry}\n")
    assert message.startswith(f"{tmp_path}/x.yaml:6: algorithms[0]{location}: ")
    assert expected.format(folder=tmp_path) in message
    assert "\n" not in message


def test_rejects_duplicate_label(tmp_path: Path) -> None:
    (tmp_path / "ssgd.py").write_text(SOURCE)
    message = get_error(tmp_path, "- ssgd\n- ./ssgd.py\n")
    assert f'duplicate label "ssgd"; set a unique one, e.g. {{use: {tmp_path}/ss' in message


def test_server_role_requires_server_host(tmp_path: Path) -> None:
    (tmp_path / "idea.py").write_text(SOURCE.replace("monitor", "server"))
    experiment = tmp_path / "x.yaml"
    text = EXPERIMENT.replace(
        "{preset: star, workers: 2, links: {bandwidth: 10 Mbit/s, delay: 10 ms}}", "{sites: {a: {hosts: [w1]}}}"
    )
    experiment.write_text(text + "- ./idea.py\n")
    with pytest.raises(SpecError, match=r'algorithms\[0\]: "idea" requires a parameter server'):
        load_experiment(experiment, build_catalogue())


def read_digest(folder: RunDir) -> str:
    digest: str = json.loads((folder.path / "env.json").read_text())["algorithm"]
    return digest


def test_results_record_custom_algorithm_source(tmp_path: Path) -> None:
    path = tmp_path / "idea.py"
    path.write_text(SOURCE)
    (run,) = expand(load(tmp_path, "- ./idea.py\n"))
    folder = RunDir.for_run(tmp_path / "results", run)
    folder.begin(run, collect_environment(None, run.algorithm))
    assert (folder.path / "algorithm.py").read_text() == SOURCE
    assert read_digest(folder) == hashlib.sha256(SOURCE.encode()).hexdigest() == hash_algorithm(run.algorithm)
    path.write_text(SOURCE + "\n")
    assert read_digest(folder) != hash_algorithm(run.algorithm)
    built_in = replace(run, algorithm=AlgorithmConfig("ssgd", "ssgd"))
    folder.begin(built_in, collect_environment(None, built_in.algorithm))
    assert not (folder.path / "algorithm.py").exists()
    root = Path(__file__).parents[3]
    assert read_digest(folder) == hashlib.sha256((root / "algorithms" / "ssgd.py").read_bytes()).hexdigest()
    assert collect_environment(None, built_in.algorithm)["kernel"] is None
    assert hash_algorithm(AlgorithmConfig("nothing", "nothing")) == ""
