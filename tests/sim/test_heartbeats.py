"""`heartbeats: true` switches failure handling on in a run without scheduled outages."""

import json
from functools import partial
from pathlib import Path

import pytest

from testbed.analysis.comparison import Comparison
from testbed.engines.sim.simulate import simulate
from testbed.node.algorithm_loader import make_algorithm
from testbed.node.messaging.failure_detector import PING
from testbed.record.results import load_results
from testbed.runner.loading import read_document
from testbed.spec.parsing.yaml_loader import Document
from testbed.spec.serialisation import serialise
from testbed.workload.objective import Objective
from tests.support.cli import run_without_report

EXPERIMENT = {
    "engine": "sim",
    "network": {"preset": "star", "workers": 2, "links": {"bandwidth": "10 Mbit/s", "rtt": "2 ms"}},
    "workload": {"data": "digits", "model": "softmax", "batch_size": 8, "lr": 0.1},
    "compute": {"step": "1 s"},
    "algorithms": ["ssgd"],
    "horizon": {"time": "3.5 s", "evaluate_every": "0.5 s", "target": "99%"},
    "failure_timeout": "1.2 s",
}


def read(**keys):
    return read_document(Document("x.yaml", EXPERIMENT | keys), Path("x.yaml")).runs[0]


def observe(run):
    snapshots = []
    result = simulate(run, partial(make_algorithm, run.algorithm), Objective.from_run(run), snapshots.append)
    pings = [row for row in result.rows["messages"] if row["tag"] == PING]
    return pings, [snapshot.model.tobytes() for snapshot in snapshots]


def test_heartbeats_add_pings_and_leave_the_models_unchanged():
    no_pings, expected = observe(read())
    pings, models = observe(read(heartbeats=True))
    assert no_pings == []
    # Each worker is quiet for half the timeout once in each of three complete steps.
    assert sorted(row["target"] for row in pings) == ["w1"] * 3 + ["w2"] * 3
    assert len(models) == 4
    assert models == expected


def test_default_is_not_stored():
    assert "heartbeats" not in serialise(read())
    assert serialise(read(heartbeats=True))["heartbeats"] is True


@pytest.mark.slow
def test_healthy_peer_that_counts_as_lost_gives_a_warning(tmp_path):
    """No answer to a ping can arrive within half the timeout."""
    network = {"preset": "star", "workers": 2, "links": {"bandwidth": "10 Mbit/s", "rtt": "1 s"}}
    (tmp_path / "x.yaml").write_text(json.dumps(EXPERIMENT | {"network": network, "heartbeats": True}))
    assert run_without_report(tmp_path, "x.yaml").returncode == 0
    caveats = Comparison(load_results(tmp_path / "results", "x")).caveats
    assert any("server lost contact with w1 at 1 s, although neither failed" in item.text for item in caveats)
