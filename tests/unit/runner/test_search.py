"""A hyperparameter search from start to finish, with an algorithm whose time to target is its hyperparameter."""

from __future__ import annotations

import json

import pandas as pd
import pytest

from testbed.record import load_results
from tests.support.cli import run_without_report

pytestmark = pytest.mark.exhaustive

ALGORITHM = """
from dataclasses import dataclass
from testbed.api import Algorithm, Range

@dataclass(frozen=True)
class Hyper:
    delay: float = 30.0

class Delayed(Algorithm[Hyper]):
    Hyper = Hyper
    search_space = {"delay": Range(1.0, 17.0, log=False)}

    async def worker(self, node):
        model = await node.train(node.initial_model(), 100)
        await node.sleep(self.hyper.delay - node.now() - 0.01)
        node.snapshot(model, 1)
"""
EXPERIMENT = """
network: {preset: star, workers: 1, links: {bandwidth: 10 Mbit/s, rtt: 20 ms}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 1 ms}
algorithms: [./delayed.py]
horizon: {time: 40 s, evaluate_every: 1 s, target: 60%}
tune: {trials: 6, lr: [0.2], momentum: [0.5]}
engine: sim
"""


def test_search_selects_the_fastest_trial_stops_slower_ones_and_can_be_extended(tmp_path):
    def run(text):
        (tmp_path / "x.yaml").write_text(text)
        result = run_without_report(tmp_path, "x.yaml")
        assert result.returncode == 0, result.stderr
        (spec,) = load_results(tmp_path / "results", "x").specs.values()
        return result, spec, pd.read_csv(tmp_path / "results" / "x" / "trials.csv")

    (tmp_path / "delayed.py").write_text(ALGORITHM)
    result, spec, trials = run(EXPERIMENT)
    assert [json.loads(text)["delay"] for text in trials["settings"]] == [9, 5, 13, 7, 15, 3]
    assert trials["time_limit"].tolist() == [40, 40, 7, 7, 7, 7]  # the best time so far and two evaluations
    assert trials["time"].fillna(0).tolist() == [9, 5, 0, 7, 0, 3]
    assert trials["selected"].tolist() == [False] * 5 + [True]
    assert (spec.algorithm.hyper, spec.workload.lr, spec.workload.momentum) == ({"delay": 3.0}, 0.2, 0.5)
    assert (spec.workload.validation, spec.seed, spec.horizon.time) == (0, 1, 40)
    assert "tuned delayed: {lr: 0.2, delay: 3.0, sgd_momentum: 0.5}" in result.stdout and "bound" not in result.stderr

    finished = {path: path.stat().st_mtime_ns for path in (tmp_path / "results" / "x" / "trials").rglob("DONE")}
    result, spec, trials = run(EXPERIMENT.replace("trials: 6", "trials: 15"))
    assert len(finished) == 6 and all(path.stat().st_mtime_ns == time for path, time in finished.items())
    assert len(trials) == 15 and spec.algorithm.hyper == {"delay": 2.0}
    assert "close to a bound of its range" in result.stderr and "delayed delay (1)" in result.stderr
