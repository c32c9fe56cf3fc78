"""`what_if` confirms BBR with Linux's own implementation."""

import pytest

import testbed as tb
from tests.support.cli import call_without_report

# CUBIC's window averages about 1.22 / sqrt(2%) = 9 segments, or 2 Mbit/s. BBR ignores such losses.
EXPERIMENT = {
    "name": "x",
    "network": {
        "preset": "star",
        "workers": 2,
        "links": {"bandwidth": "20 Mbit/s", "rtt": "50 ms", "loss": "2%"},
    },
    "workload": {"data": "digits", "model": "softmax", "batch_size": 32, "lr": 0.3, "payload": "500 kB"},
    "compute": {"step": "10 ms"},
    "algorithms": [{"fedavg": {"local_steps": 5}}],
    "horizon": {"time": "60 s", "evaluate_every": "0.1 s", "target": "75%", "until_target": True},
}


@pytest.mark.exhaustive
def test_emulated_advice_gives_its_time(kernel, tmp_path):
    options = {"results": tmp_path, "jobs": 1, "progress": False}
    advice = tb.what_if(EXPERIMENT, seeds=1, confirm=2, **options)
    assert "on the virtual engine" in str(advice)
    table = advice.table.query("group == 'free'").set_index("change")
    assert table["speedup"]["using BBR"] > 1.2
    applied = call_without_report(tb.run, {**EXPERIMENT, "relax": advice.best["fedavg"]}, **options)
    assert applied.summary["time"].item() == pytest.approx(table["time_after"].min(), rel=0.15)
