"""Raising `horizon.time` repeats only the runs that it can affect."""

import pytest

import testbed as tb
from tests.support.cli import call_without_report


def run(directory, time, seeds=(1,), target="60%"):
    experiment = {
        "name": "x",
        "network": {"preset": "star", "workers": 2, "links": {"bandwidth": "10 Mbit/s", "rtt": "2 ms"}},
        "workload": {"data": "digits", "model": "softmax", "batch_size": 32, "lr": 0.3},
        "compute": {"step": "100 ms", "jitter": {"lognormal": 0.2}},
        "algorithms": ["ssgd"],
        "seeds": list(seeds),
        "horizon": {"time": time, "evaluate_every": "0.2 s", "target": target, "until_target": True},
        "engine": "sim",
    }
    return call_without_report(tb.run, experiment, results=directory, jobs=1, progress=False).records


@pytest.mark.slow
def test_run_that_stopped_at_its_target_is_kept_and_pooled(tmp_path):
    run(tmp_path / "a", "5 s")
    marker = tmp_path / "a/x/ssgd/seed=1/DONE"
    written = marker.stat().st_mtime_ns
    resumed = run(tmp_path / "a", "9 s", seeds=(1, 2))
    assert marker.stat().st_mtime_ns == written
    assert (resumed.algorithms, resumed.warnings, resumed.horizon.time) == (["ssgd"], (), 9)
    assert resumed.metrics.equals(run(tmp_path / "b", "9 s", seeds=(1, 2)).metrics)


def test_run_that_missed_its_target_conflicts(tmp_path):
    run(tmp_path, "1 s", target="100%")
    with pytest.raises(tb.UserError, match=r"horizon\.time: 1 s -> 2 s"):
        run(tmp_path, "2 s", target="100%")
