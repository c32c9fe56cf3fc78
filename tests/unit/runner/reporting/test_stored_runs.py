"""Tests of the loading of a results directory."""

from pathlib import Path

import pytest

import testbed as tb
from tests.support.cli import run_without_report

EXPERIMENT = """
network: {preset: star, workers: 2, links: {bandwidth: 10 Mbit/s, rtt: 20 ms}}
workload: {data: digits, model: softmax, batch_size: 32, lr: 0.1}
compute: {step: 100 ms}
algorithms: [ssgd]
horizon: {time: 1 s, evaluate_every: 1 s, target: 80%}
engine: sim
"""


@pytest.mark.exhaustive
def test_directory_gives_the_experiment_that_ran_last(tmp_path: Path) -> None:
    """Adding a matrix to a file, or removing it, leaves the earlier runs in the same directory."""
    for matrix, expected in (("", 1), ("matrix: {workload.lr: [0.1, 0.2]}", 2), ("", 1)):
        (tmp_path / "x.yaml").write_text(EXPERIMENT + matrix)
        assert run_without_report(tmp_path, "x.yaml").returncode == 0
        assert len(tb.load(tmp_path / "results" / "x").configurations) == expected
