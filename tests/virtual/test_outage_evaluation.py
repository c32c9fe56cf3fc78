"""An outage hides no model, on either engine."""

import pytest

import testbed as tb
from tests.support.edited_project import Project

OUTAGES = [
    "failures={w1: {at: 1.5 s, duration: 5 s, kind: pause}}",
    "failures={w1: {at: 1.5 s, duration: 1 s, kind: pause}}",
    "network.events=[{at: 1.5 s, duration: 5 s, site: hub, loss: 100%}]",
]


def list_times(directory, engine, setting, algorithm="ssgd"):
    horizon = {"time": "12 s", "evaluate_every": "2 s", "target": "60%"}
    project = Project(directory, algorithms=[algorithm], horizon=horizon, engine=engine)
    return tb.Results(project.run(setting)).metrics["time"]


@pytest.mark.parametrize("engine", ["sim", pytest.param("virtual", marks=pytest.mark.exhaustive)])
@pytest.mark.parametrize("outage", OUTAGES)
def test_last_model_before_an_outage_is_evaluated(tmp_path, kernel, engine, outage):
    times = list_times(tmp_path, engine, outage)
    assert times[1] == pytest.approx(1.5, abs=0.12)  # a round takes 50 ms and one RTT of 60 ms
    assert times[2] > 2.5


def test_outage_that_delays_no_model_adds_no_evaluation(tmp_path):
    times = list_times(tmp_path, "sim", "failures={w1: 1.5 s}", "asgd")
    assert list(times.drop_duplicates()) == pytest.approx([0, 2, 4, 6, 8, 10, 12], abs=0.12)
