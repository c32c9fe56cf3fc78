"""The settings that tuning searches for the five core algorithms."""

from pathlib import Path

import pytest

from testbed.api import Range
from testbed.engines.sim.simulate import simulate
from testbed.node.algorithm_loader import find_algorithm, make_algorithm
from testbed.record import load_results
from testbed.runner.loading import read_document
from testbed.spec.builtin_algorithms import BUILTIN_ALGORITHMS
from testbed.spec.parsing.yaml_loader import Document
from testbed.spec.run import AlgorithmConfig
from testbed.spec.sections.tune import LR, MOMENTUM
from testbed.workload.objective import Objective
from tests.support.cli import run_without_report

CORE = [name for name, row in BUILTIN_ALGORITHMS.items() if row.is_core]
WORKLOAD = {"data": "digits", "model": "softmax", "batch_size": 16, "lr": 0.05}
BASE = {
    "name": "x",
    "engine": "sim",
    "network": {"use": "three-servers", "server": "w1"},
    "workload": WORKLOAD | {"payload": "20 MB", "scale": "1/200"},
    "compute": {"step": "100 ms"},
    "horizon": {"time": "6 s", "evaluate_every": "1 s", "target": "99%"},
}
SUBCLASS = """
from dataclasses import dataclass
from algorithms import netmax

@dataclass(frozen=True)
class Hyper:
    period: float = 1.0

class Mine(netmax.NetMax):
    Hyper = Hyper
"""
EXPERIMENT = """
network: {preset: mesh, workers: 3, link: {bandwidth: 10 Mbit/s, rtt: 20 ms}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 100 ms}
algorithms: [netmax]
horizon: {time: 3 s, evaluate_every: 0.5 s, target: 60%}
tune: {trials: 2}
engine: sim
"""


def read(entry, directory=Path(), **sections):
    return read_document(Document("x", BASE | {"algorithms": [entry], **sections}), directory / "x.yaml")


def trace(name, **settings):
    (run,) = read({"use": name, **settings}).runs
    snapshots = []
    simulate(run, lambda: make_algorithm(run.algorithm), Objective.from_run(run), snapshots.append)
    return [snapshot.model.tobytes() for snapshot in snapshots]


def list_searched(entry, directory=Path(), **tune):
    (search,) = read(entry, directory, tune={"trials": 4, **tune}).first.searches.values()
    assert len(search.points) == 4
    return search.space.keys() - {LR, MOMENTUM}


@pytest.mark.parametrize("name", CORE)
@pytest.mark.slow
def test_every_searched_setting_changes_a_short_run(name):
    (search,) = read(name, tune={"trials": 2}).first.searches.values()
    declared = find_algorithm(AlgorithmConfig(name, name)).search_space
    assert search.space.keys() == {LR, MOMENTUM, *declared}
    for key, values in search.space.items():
        low, *_, high = (values.low, values.high) if isinstance(values, Range) else values
        assert trace(name, **{key: low}) != trace(name, **{key: high}), key


@pytest.mark.parametrize(
    ("settings", "space", "expected"),
    [
        ({}, {}, {"consensus_fraction"}),
        ({"period": 5}, {}, {"consensus_fraction"}),
        ({"consensus_fraction": 0.5}, {}, set()),
        ({"period": 0}, {}, set()),
        ({"solver": "grid"}, {}, {"period"}),
        ({"steps": 0}, {}, {"period"}),
        ({}, {"netmax": {"prune": [False, True]}}, {"period", "prune"}),
        ({}, {"netmax": {"period": [1, 2]}}, {"period"}),
        ({}, {"*": {"period": [1, 2]}}, {"period"}),
        ({}, {"netmax": {"period": [1, 2], "consensus_fraction": [0.1, 0.5]}}, {"period", "consensus_fraction"}),
        ({}, {"*": {"period": [1, 2], "consensus_fraction": [0.1, 0.5]}}, {"period", "consensus_fraction"}),
    ],
)
def test_netmax_searches_the_consensus_fraction_where_it_applies(settings, space, expected):
    assert list_searched({"use": "netmax", **settings}, space=space) == expected


def test_shared_consensus_fraction_skips_an_entry_without_a_monitor():
    algorithms = ["netmax", {"netmax": {"label": "uniform", "period": 0}}]
    tune = {"trials": 2, "space": {"*": {"consensus_fraction": [0.2, 0.4]}}}
    searches = read("netmax", algorithms=algorithms, tune=tune).first.searches
    assert searches["netmax"].space["consensus_fraction"] == (0.2, 0.4)
    assert searches["uniform"].space.keys() == {LR, MOMENTUM}


def test_subclass_without_a_consensus_fraction_searches_the_period(tmp_path):
    (tmp_path / "mine.py").write_text(SUBCLASS)
    assert list_searched("./mine.py", tmp_path) == {"period"}


@pytest.mark.exhaustive
def test_stored_search_of_the_period_is_kept_until_it_is_replaced(tmp_path):
    def run(*options):
        result = run_without_report(tmp_path, "x.yaml", *options)
        assert result.returncode == 0, result.stderr
        (spec,) = load_results(tmp_path / "results", "x").specs.values()
        return set(spec.algorithm.hyper)

    earlier = "trials: 2, space: {netmax: {period: {min: 5, max: 240}}}"  # the trials of an earlier version
    (tmp_path / "x.yaml").write_text(EXPERIMENT.replace("trials: 2", earlier))
    assert run() == {"period"}
    stored = {path: path.stat().st_mtime_ns for path in (tmp_path / "results").rglob("DONE")}
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    refusal = run_without_report(tmp_path, "x.yaml")
    assert refusal.returncode == 2 and "--replace" in refusal.stderr
    assert {path: path.stat().st_mtime_ns for path in (tmp_path / "results").rglob("DONE")} == stored
    assert run("--replace") == {"consensus_fraction"}
