"""Advice on the length of a run works at the first attempt."""

import re
from dataclasses import replace

import pytest
import yaml

from testbed.errors import UserError
from testbed.record.spec_diff import diff_specs
from testbed.runner.loading import read_experiment
from tests.support.edited_project import Project

pytestmark = pytest.mark.slow
SLOW = "network.links.rtt=300 ms"
WORKLOAD = {"data": "digits", "model": "softmax", "batch_size": 32, "lr": 0.1}


def list_limits(comparison):
    return [caveat for caveat in comparison.summary.caveats if caveat.kind == "limit"]


def read_quoted_keys(text):
    return yaml.safe_load("\n".join(re.findall(r'"(\w+: .+?)"', text)))


@pytest.mark.parametrize("rival", ["local", "adpsgd"])
def test_unlike_rounds_become_epochs(tmp_path, rival):
    project = Project(tmp_path, algorithms=["fedavg", rival], horizon={"rounds": 5, "target": "80%"})
    (caveat,) = list_limits(project.run())
    assert caveat.subject == (rival,)
    project.edit(horizon={**read_quoted_keys(caveat.action), "target": "80%"})
    assert not list_limits(project.run(results="advised"))


def test_control_need_not_outlast_the_slowest_algorithm(tmp_path):
    algorithms = ["fedavg", "ssgd", {"local": {"lr": 1e-6}}]
    summary = Project(tmp_path, algorithms=algorithms, horizon={"epochs": 1.5, "target": "75%"}).run(SLOW).summary
    winner, slowest = (row.time.value for row in summary.ranked)
    assert winner < 1.5 * 1438 / 64 * 0.05 < slowest
    assert not [caveat for caveat in summary.caveats if caveat.kind == "limit"]


@pytest.mark.parametrize(
    ("change", "subjects"),
    [
        ({}, [("nbsync",)]),
        ({"time": "100 s"}, [("nbsync",)]),
        ({"until_target": True}, [("nbsync",)]),
        ({"until_target": True, "target": "1%"}, []),
        ({"epochs": 10}, []),
    ],
)
def test_epochs_that_end_within_the_first_round_are_reported(tmp_path, change, subjects):
    """Two workers finish half an epoch in 0.6 s, when only the near one's update has arrived."""
    network = {
        "sites": {"near": {"hosts": ["server", "w1"]}, "far": {"hosts": ["w2"]}},
        "links": [{"between": ["near", "far"], "bandwidth": "10 Mbit/s", "rtt": "2 s"}],
        "server": "server",
    }
    horizon = {"epochs": 0.5, "evaluate_every": "20 s", "target": "75%"} | change
    summary = Project(tmp_path, network=network, algorithms=["nbsync"], horizon=horizon).run().summary
    assert [caveat.subject for caveat in summary.caveats if caveat.kind == "snapshot"] == subjects


@pytest.mark.parametrize("fair", [False, True])
def test_run_that_is_shorter_than_one_interval_scores_a_trained_model(tmp_path, fair):
    algorithms = ["nbsync", "netmax", {"fedavg": {"local_steps": 5}}, "adpsgd", "ssgd", "allreduce"]
    horizon = {"time": "1000 s", "epochs": 3, "evaluate_every": "200 s", "target": "75%"}
    summary = Project(tmp_path, algorithms=algorithms, fair=fair, horizon=horizon).run().summary
    assert not [caveat for caveat in summary.caveats if caveat.kind == "snapshot"]


def test_longer_run_needs_a_longer_schedule(tmp_path):
    sections = {"workload": WORKLOAD | {"lr_drops": {"1 epoch": 0.5}}, "horizon": {"epochs": 1.5, "target": "75%"}}
    (caveat,) = list_limits(Project(tmp_path, algorithms=["ssgd", {"adpsgd": {"lr": 1e-6}}], **sections).run(SLOW))
    assert "horizon.epochs" in caveat.action and "workload.lr_drops" in caveat.action


@pytest.mark.parametrize("limit", [{"rounds": 4}, {"samples": 1280}])
def test_schedule_that_outlasts_the_run_gets_its_length(tmp_path, limit):
    sections = {"workload": WORKLOAD | {"lr_cosine": "40 steps"}, "horizon": {**limit, "target": "60%"}}
    project = Project(tmp_path, algorithms=[{"fedavg": {"fraction": 0.5}}], **sections)
    (caveat,) = (item for item in project.run().summary.caveats if "lr_cosine" in item.text)
    assert "set it to 100%" in caveat.action
    fitted = project.run("workload.lr_cosine=100%", results="advised")
    assert not any("lr_cosine" in item.text for item in fitted.summary.caveats)


@pytest.mark.parametrize("setting", ["failures={w1: 1000 s}", "network.events=[{every: 9 s, slowdown: [2, 3]}]"])
def test_advised_time_limit_keeps_the_interval(tmp_path, setting):
    horizon = {"epochs": 2, "target": "80%"}
    project = Project(tmp_path, horizon=horizon)
    with pytest.raises(UserError) as error:
        read_experiment(project.file, settings=[setting])
    project.edit(horizon=horizon | read_quoted_keys(str(error.value)))
    assert read_experiment(project.file, settings=[setting]).runs[0].horizon.evaluate_every == 0.05  # one step


def test_changed_sample_limit_is_named_by_its_cause(tmp_path):
    run = read_experiment(Project(tmp_path, horizon={"epochs": 2, "target": "80%"}).file).runs[0]
    grown = replace(run, horizon=replace(run.horizon, samples=3000))
    assert diff_specs(run, grown) == ["workload.data (training samples): 1438 -> 1500"]
    longer = replace(run, horizon=replace(run.horizon, samples=3 * 1438, epochs=3))
    assert diff_specs(run, longer) == ["horizon.epochs: 2 -> 3"]
    unlimited = replace(run, horizon=replace(run.horizon, samples=None, epochs=None))
    assert diff_specs(run, unlimited) == ["horizon.epochs: 2 -> unset"]
    counted = replace(run, horizon=replace(run.horizon, samples=3000, epochs=None))
    assert set(diff_specs(counted, run)) == {"horizon.samples: 3000 -> unset", "horizon.epochs: unset -> 2"}
