"""Sweeps of one algorithm's settings, and the description of a variant."""

from pathlib import Path

import pytest

from algorithms.fedavg import FedAvg
from testbed.analysis.entries import describe_entries
from testbed.commands.templates.generate import copy_algorithm
from testbed.errors import UserError
from testbed.record.annotations.descriptions import AlgorithmDescription, read_descriptions, write_descriptions
from testbed.runner.loading import read_experiment
from testbed.runner.reuse.finished_runs import update_descriptions
from testbed.spec.loader.sweep import Sweep
from tests.support.edited_project import MINE, Project

BASE = """\
network: {preset: star, workers: 2, links: {bandwidth: 10 Mbit/s, rtt: 20 ms}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 20 ms}
horizon: {time: 2 s, target: 50%}
engine: sim
"""
SPELLINGS = ["algorithms.fedavg.local_steps", "algorithms.FedAvg.local_steps", "algorithms[1].local_steps"]


def read(tmp_path: Path, text: str, *settings: str) -> Sweep:
    (tmp_path / "x.yaml").write_text(BASE + text)
    return read_experiment(tmp_path / "x.yaml", settings=settings)


def list_steps(sweep: Sweep) -> list[int | None]:
    return [run.algorithm.hyper.get("local_steps") for run in sweep.runs]


@pytest.mark.parametrize(
    "entry", ["FedAvg", "{fedavg: null}", "{fedavg: {local_steps: 3}}", "{use: fedprox, label: fedavg}"]
)
def test_axis_selects_an_entry_by_label(entry: str, tmp_path: Path) -> None:
    sweep = read(tmp_path, f"algorithms: [ssgd, {entry}]\nmatrix: {{algorithms.fedavg.local_steps: [2, 20]}}")
    assert list_steps(sweep) == [None, 2, None, 20]


def test_label_refers_to_the_entries_of_a_later_axis(tmp_path: Path) -> None:
    text = "matrix: {algorithms.fedavg.local_steps: [2], algorithms: {a: [ssgd, fedavg], b: [fedavg]}}"
    assert list_steps(read(tmp_path, text)) == [None, 2, 2]


@pytest.mark.parametrize("axis", SPELLINGS)
@pytest.mark.parametrize("path", SPELLINGS)
def test_spellings_name_the_same_setting(axis: str, path: str, tmp_path: Path) -> None:
    text = f"algorithms: [ssgd, {{use: fedavg}}]\nmatrix:\n  {axis}: [2, 20]\n"
    with pytest.raises(UserError, match="the matrix sweeps"):
        read(tmp_path, text, f"{path}=5")
    with pytest.raises(UserError, match="duplicate key"):
        read(tmp_path, f"{text}  {path}: [5]")
    assert list_steps(read(tmp_path, text, f"matrix.{path}=[5]", "algorithms.fedavg.lr=0.2")) == [None, 5]


def describe_mine(tmp_path: Path) -> AlgorithmDescription:
    (tmp_path / "x").mkdir()
    update_descriptions(read(tmp_path, "algorithms: [./mine.py]"), tmp_path)
    return read_descriptions(tmp_path / "x")["mine"]


def test_copy_lists_the_defaults_that_it_adds_or_changes(tmp_path: Path) -> None:
    file = copy_algorithm("mine", "nbsync", tmp_path).algorithm
    source = file.read_text().replace("    normalise: bool", "    carry: float = 0.0\n    normalise: bool")
    file.write_text(source.replace("Gt(0)] = 1.0", "Gt(0)] = 0.5"))
    defaults = {"carry": 0, "server_lr": 0.5}
    expected = AlgorithmDescription("Derived from NBSync", False, defaults, is_derived=True, class_name="Mine")
    assert describe_mine(tmp_path) == expected


@pytest.mark.parametrize(
    ("body", "reference"), [("pass", "Derived from a reconstruction of NetMax"), ("reference = 'Doe'", "Doe")]
)
def test_subclass_is_credited_only_to_its_own_authors(body: str, reference: str, tmp_path: Path) -> None:
    (tmp_path / "mine.py").write_text(f"from algorithms import netmax\nclass Mine(netmax.NetMax): {body}")
    assert describe_mine(tmp_path).reference == reference


@pytest.mark.slow
def test_stored_reference_of_a_parent_is_not_credited(tmp_path: Path) -> None:
    project = Project(tmp_path, algorithms=["fedavg", MINE])
    results = project.run().results
    write_descriptions(project.root, {"mine": AlgorithmDescription(FedAvg.reference)})
    assert [entry.source for entry in describe_entries([results])] == [FedAvg.reference, "Derived from FedAvg"]
