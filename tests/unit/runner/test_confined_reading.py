"""Any experiment may gain custom code, and is then read in another process that sends it back."""

import pickle

import pytest

from testbed.paths import EXPERIMENTS
from testbed.runner.loading import read_experiment

ALGORITHM = """
from dataclasses import dataclass
from enum import StrEnum

from algorithms.fedavg import FedAvg


class Mode(StrEnum):
    A = "a"
    B = "b"


class Mine(FedAvg):
    search_space = {"mode": [Mode.A, Mode.B]}

    @dataclass(frozen=True)
    class Hyper(FedAvg.Hyper):
        mode: Mode = Mode.A
"""
EXPERIMENT = """
network: {preset: star, workers: 2, links: {bandwidth: 10 Mbit/s, rtt: 20 ms}}
workload: {data: digits, model: softmax, batch_size: 8, lr: 0.1}
compute: {step: 40 ms}
algorithms: [./mine.py, nbsync]
tune: {trials: 4}
horizon: {time: 2 s, evaluate_every: 1 s, target: 80%}
"""


def test_search_over_a_users_own_type(tmp_path):
    (tmp_path / "mine.py").write_text(ALGORITHM)
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    experiment = read_experiment(tmp_path / "x.yaml").first
    search = experiment.searches["mine"]
    assert {point["mode"] for point in search.points} == {"a", "b"}


@pytest.mark.exhaustive
def test_built_in_experiments_can_be_sent():
    paths = [path for path in sorted(EXPERIMENTS.glob("*.yaml")) if "\nnetwork:" in path.read_text()]
    assert paths
    for path in paths:
        sweep = read_experiment(path)
        assert pickle.loads(pickle.dumps(sweep)).runs == sweep.runs, path
