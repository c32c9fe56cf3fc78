"""Tests that the progress of a batch distinguishes stalled runs."""

import pytest

from testbed.record.progress_file import read_report
from tests.support.cli import run_without_report

pytestmark = pytest.mark.exhaustive

FILE = """\
network: {preset: star, workers: 3, links: {bandwidth: 20 Mbit/s, rtt: 40 ms}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 100 ms}
algorithms: [ssgd, asgd]
horizon: {time: 4 s, evaluate_every: 1 s, target: 90%}
failures: {w3: 1 s}
engine: sim
"""


def test_only_the_stalled_run_is_reported_as_stalled(tmp_path):
    (tmp_path / "x.yaml").write_text(FILE)
    result = run_without_report(tmp_path, "x.yaml", "-j", "1")
    assert result.returncode == 0, result.stderr
    lines = {line.split()[0]: line for line in result.stdout.splitlines() if " seed 1: " in line}
    assert lines["SSGD"].startswith("SSGD seed 1: stalled, ") and lines["SSGD"].endswith(" waiting for w3")
    assert lines["ASGD"].startswith("ASGD seed 1: done, ")
    report = read_report(tmp_path / "results/x/ssgd/seed=1/progress.json")  # the source for `testbed watch`
    assert report.progress.state == "done" and report.progress.stall.endswith(" waiting for w3")
