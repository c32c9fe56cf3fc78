"""Fair searches: a variant's trials against its parent's, and the advice on the searched values."""

from pathlib import Path

import pytest
import yaml

from testbed.commands.templates.generate import copy_algorithm
from testbed.runner.loading import read_experiment
from testbed.spec.loader.sweep import Sweep
from testbed.spec.search.planning import Search
from tests.support.cli import run_without_report
from tests.support.edited_project import Project

BASE = """\
network: {preset: star, workers: 2, links: {bandwidth: 100 Mbit/s, rtt: 20 ms}}
workload: {data: digits, model: mlp, batch_size: 16, lr: 0.003}
compute: {step: 20 ms}
horizon: {time: 2 s, evaluate_every: 0.5 s, target: 90%}
engine: sim
"""
SUBCLASS = """\
from dataclasses import dataclass
from {module} import {parent} as Parent
from testbed.api import Range

@dataclass(frozen=True)
class Hyper(Parent.Hyper):
    {key}: float = 0.5

class Mine(Parent):
    Hyper = Hyper
    search_space = {{"{key}": Range(0.1, 0.9), **dict(reversed(Parent.search_space.items()))}}
"""


def write_subclass(tmp_path: Path, parent: str = "FedAvg") -> None:
    (tmp_path / "mine.py").write_text(SUBCLASS.format(module=f"algorithms.{parent.lower()}", parent=parent, key="a"))


def read(tmp_path: Path, entries: str, tune: str = "", trials: int = 12) -> Sweep:
    (tmp_path / "x.yaml").write_text(f"{BASE}algorithms: [{entries}]\ntune: {{trials: {trials}, {tune}}}\n")
    return read_experiment(tmp_path / "x.yaml")


def assert_follows(variant: Search, parent: Search) -> None:
    assert len(variant.points) == 12
    for own, inherited in zip(variant.points, parent.points, strict=False):
        shared = own.keys() & inherited.keys()
        assert shared and all(own[key] == inherited[key] for key in shared)


@pytest.mark.parametrize("parent", ["FedAvg", "NBSync", "NetMax", "DiLoCo"])
@pytest.mark.parametrize("tune", ["", "lr: [0.003, 0.1, 0.3]", "effective_lr: {min: 0.1, max: 1}, extensions: true"])
def test_subclass_follows_its_parent(parent: str, tune: str, tmp_path: Path) -> None:
    write_subclass(tmp_path, parent)
    variant, original = read(tmp_path, f"./mine.py, {parent}", tune).first.searches.values()
    assert_follows(variant, original)
    assert len({point["a"] for point in variant.points}) > 6
    assert read(tmp_path, "./mine.py", tune, trials=20).first.searches["mine"].points[:12] == variant.points


@pytest.mark.parametrize(
    ("entries", "tune"),
    [
        ("./mine.py: {local_steps: 5}, fedavg", ""),
        ("./mine.py, fedavg: {local_steps: 5}", ""),
        ("./mine.py: {lr: 0.1}, fedavg", ""),
        ("./mine.py, fedavg", "space: {mine: {fraction: [0.5, 1]}}"),
        ("./mine.py, fedavg", "space: {fedavg: {fraction: [0.5, 1]}}"),
    ],
)
def test_copy_follows_a_parent_that_searches_other_settings(entries: str, tune: str, tmp_path: Path) -> None:
    copy_algorithm("mine", "fedavg", tmp_path)
    assert_follows(*read(tmp_path, entries, tune).first.searches.values())


def test_subclass_follows_a_custom_parent(tmp_path: Path) -> None:
    write_subclass(tmp_path)
    (tmp_path / "child.py").write_text(SUBCLASS.format(module="mine", parent="Mine", key="b"))
    assert_follows(*read(tmp_path, "./child.py, ./mine.py: {local_steps: 5}").first.searches.values())


def test_own_values_stay_and_the_default_is_tried_too(tmp_path: Path) -> None:
    write_subclass(tmp_path)
    searches = read(tmp_path, "./mine.py, fedavg", "space: {mine: {local_steps: [300, 400]}}").first.searches
    assert {point["local_steps"] for point in searches["mine"].points} == {10, 300, 400}
    assert searches["mine"].find_outside_defaults() == {"local_steps": 10}
    assert searches["fedavg"].find_outside_defaults() == {}


def test_outermost_of_eight_rates_are_at_the_edge(tmp_path: Path) -> None:
    search = read(tmp_path, "ssgd", "lr: {min: 0.0001, max: 10000}", trials=8).first.searches["ssgd"]
    assert {
        point["lr"]
        for point, sample in zip(search.points, search.samples, strict=True)
        if dict(search.iter_edges(sample))
    } == {0.001, 1000}


@pytest.mark.parametrize("key", ["lr", "effective_lr"])
@pytest.mark.parametrize(("high", "expected"), [(0.003, [0.003]), (0.3, [])])
def test_default_rate_can_be_at_the_edge(key: str, high: float, expected: list[float], tmp_path: Path) -> None:
    search = read(tmp_path, "ssgd", f"{key}: {{min: 0.0001, max: {high}}}").first.searches["ssgd"]
    assert [bound for _, bound in search.iter_edges(search.locate(search.points[0]))] == expected


@pytest.mark.slow
@pytest.mark.parametrize(
    ("tune", "key"),
    [("lr: [300, 1000]", "tune.lr"), ("space: {ssgd: {lr: [300, 1000]}}", "tune.space.ssgd.lr")],
)
def test_advice_names_the_key_that_set_the_rate(tune: str, key: str, tmp_path: Path) -> None:
    read(tmp_path, "ssgd", tune, trials=2)
    result = run_without_report(tmp_path, "x.yaml")
    assert f"divide {key} by 10" in " ".join((result.stdout + result.stderr).lower().split())


@pytest.mark.slow
def test_search_after_adding_the_parent_equals_a_new_one(tmp_path: Path) -> None:
    content = yaml.safe_load(BASE) | {"tune": {"trials": 6, "lr": {"min": 0.0003, "max": 0.03}}}
    project = Project(tmp_path, **content, algorithms=["./mine.py"])
    write_subclass(tmp_path)
    project.run()
    before = read_experiment(project.file).first.searches["mine"].points
    project.edit(algorithms=["./mine.py", {"fedavg": {"local_steps": 5}}])
    assert read_experiment(project.file).first.searches["mine"].points != before
    continued, new = (project.run(results=name).analysis.results for name in ("results", "new"))
    assert continued.specs == new.specs
    assert continued.metrics.equals(new.metrics)
