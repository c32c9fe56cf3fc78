"""Tests for the display names of algorithms."""

from dataclasses import fields, replace
from pathlib import Path

import pytest

import algorithms
import testbed as tb
from testbed.analysis.algorithm_names import PUBLISHED_NAMES, get_display_names
from testbed.analysis.comparison import Comparison, summarise, summarise_sweep
from testbed.node.algorithm_loader import find_algorithm
from testbed.record.results import Results, load_results
from testbed.runner.reporting.stored_runs import compare_directory
from testbed.spec.run import AlgorithmConfig
from tests.support.cli import call_without_report
from tests.support.result_factory import FakeRun

pytestmark = pytest.mark.exhaustive


def make_results(path: Path, *choices: AlgorithmConfig) -> Results:
    for choice in choices:
        FakeRun(choice.label, 1, [(10.0, 0.9)]).write(path)
    results = load_results(path, "demo")
    specs = {(choice.label, 1): replace(results.specs[choice.label, 1], algorithm=choice) for choice in choices}
    return replace(results, specs=specs)


def test_every_builtin_has_published_name() -> None:
    assert set(PUBLISHED_NAMES) == {path.stem for path in Path(algorithms.__file__).parent.glob("[!_]*.py")}


@pytest.mark.parametrize(
    ("choice", "expected"),
    [
        (AlgorithmConfig("adpsgd", "adpsgd"), "AD-PSGD"),
        (AlgorithmConfig("lb_bsp", "lb_bsp"), "LB-BSP"),
        (AlgorithmConfig("fedavg", "fedavg-10"), "fedavg-10"),
        (AlgorithmConfig("fedavg", "ssgd"), "ssgd"),
        (AlgorithmConfig("fedavg", "fedavg", file="/custom/fedavg.py"), "fedavg"),
        (AlgorithmConfig("nbsync", "nbsync", {"server_lr": 1, "n_max": 0}), "NBSync"),
        (AlgorithmConfig("nbsync", "nbsync", {"server_lr": 0.5}), "NBSync + server lr"),
        (AlgorithmConfig("nbsync", "best", {"n_max": 9, "server_lr": 0.5}), "best (NBSync + server lr + n max)"),
        (AlgorithmConfig("nbsync", "nbsync", {"n_max": 9, "server_lr": 2, "normalise": True}), "NBSync + 3 extensions"),
        (AlgorithmConfig("nbsync", "nbsync", {"from_a_later_version": 1}), "NBSync + from a later version"),
        (AlgorithmConfig("fedavg", "fedavg", {"local_steps": 3, "aggregator": "median"}), "FedAvg + median aggregator"),
        (AlgorithmConfig("fedbuff", "fedbuff", {"server_lr": 0.5}), "FedBuff"),
        (AlgorithmConfig("ssgd", "ssgd", {"timeout": 0, "quorum": 3}), "SSGD"),  # the paper's backup workers
        (AlgorithmConfig("ssgd", "ssgd", {"timeout": 5, "quorum": 3}), "SSGD + timeout"),
        (AlgorithmConfig("diloco", "diloco", {"nesterov": False}), "DiLoCo + no nesterov"),
    ],
)
def test_respells_only_default_labels_of_builtins(tmp_path: Path, choice: AlgorithmConfig, expected: str) -> None:
    results = make_results(tmp_path, choice)
    assert get_display_names(results) == {choice.label: expected}
    assert summarise(results).with_display_names().algorithms[0].algorithm == expected
    assert set(Comparison(results).frame["algorithm"]) == {choice.label}


def test_display_names_are_unique(tmp_path: Path) -> None:
    results = make_results(tmp_path, AlgorithmConfig("dpsgd", "dpsgd"), AlgorithmConfig("dpsgd", "D-PSGD"))
    assert get_display_names(results) == {"dpsgd": "dpsgd", "D-PSGD": "D-PSGD"}


def test_sweep_frame_keeps_labels(tmp_path: Path) -> None:
    sweep = summarise_sweep("demo", [({"size": "1"}, make_results(tmp_path, AlgorithmConfig("nbsync", "nbsync")))])
    assert sweep.with_display_names().algorithms == ["NBSync"]
    assert list(sweep.to_frame()["algorithm"]) == ["nbsync"]


def test_sweep_names_cover_every_configuration(tmp_path: Path) -> None:
    settings = {"a": {"n_max": 5}, "b": {"server_lr": 0.5}, "c": {}}
    configs = [
        ({"size": key}, make_results(tmp_path / key, AlgorithmConfig("nbsync", "nbsync", hyper)))
        for key, hyper in settings.items()
    ]
    assert summarise_sweep("demo", configs).display_names == {"nbsync": "NBSync + n max + server lr"}


@pytest.mark.parametrize("name", PUBLISHED_NAMES)
def test_builtins_declare_their_papers_hyperparameters(name: str) -> None:
    cls = find_algorithm(AlgorithmConfig(name, name))
    names = {field.name for field in fields(cls.Hyper)}
    assert cls.published is not None or not names
    assert set(cls.search_space) <= set(cls.published or ()) <= names
    assert set(cls.extension_space) <= names - set(cls.published or ())


@pytest.mark.slow
def test_paper_spells_a_label_as_its_class(tmp_path: Path) -> None:
    file = tmp_path / "fed_luar.py"
    file.write_text("from algorithms.fedavg import FedAvg\n\nclass FedLUAR(FedAvg):\n    pass\n")
    experiment = {
        "name": "x",
        "network": {"preset": "star", "workers": 2, "links": {"bandwidth": "100 Mbit/s", "rtt": "10 ms"}},
        "workload": {"data": "digits", "model": "softmax", "batch_size": 16, "lr": 0.1},
        "compute": {"step": "20 ms"},
        "algorithms": [str(file), {"use": str(file), "label": "mine"}],
        "horizon": {"time": "1 s", "evaluate_every": "0.5 s", "target": "50%"},
    }
    results = call_without_report(tb.run, experiment, engine="sim", results=tmp_path, jobs=1, progress=False)
    comparison = compare_directory(tmp_path / "x-sim")
    directory, _ = comparison.write_paper(main_only=True)
    text = (directory / "results.tex").read_text()
    assert "FedLUAR &" in text.replace("}", "") and "mine" in text and "luar" not in text
    assert comparison.summary.display_names == {"fed_luar": "fed_luar", "mine": "mine"}
    assert set(results.runs["algorithm"]) == {"fed_luar", "mine"}
