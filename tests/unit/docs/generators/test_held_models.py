"""Tests for the figure of averaged and held models."""

import pytest

import testbed as tb
from docs.generators.held_models import plot_held_models
from testbed.record import load_results
from testbed.record.tables import MEAN
from tests.support.cli import call_without_report

EXPERIMENT = {
    "name": "x",
    "engine": "sim",
    "network": {"preset": "star", "workers": 2, "links": {"bandwidth": "10 Mbit/s", "rtt": "20 ms"}},
    "workload": {"data": "digits", "model": "softmax", "batch_size": 16, "lr": 0.1, "partition": {"shards": 1}},
    "compute": {"step": "50 ms"},
    "algorithms": ["adpsgd"],
    "horizon": {"time": "2 s", "evaluate_every": "0.2 s", "target": "99%", "score": "average"},
}


@pytest.mark.exhaustive
def test_panels_end_at_the_scores_of_the_average_and_of_the_workers(tmp_path):
    call_without_report(tb.run, EXPERIMENT, results=tmp_path, jobs=1, progress=False)
    results = load_results(tmp_path, "x")
    last = results.metrics.drop_duplicates("node", keep="last").set_index("node")["accuracy"]
    averaged, held = (axes.lines[0].get_ydata()[-1] for axes in plot_held_models(results).axes)
    assert averaged == pytest.approx(last[MEAN])
    assert held == pytest.approx((last["w1"] + last["w2"]) / 2)
    assert averaged != held
