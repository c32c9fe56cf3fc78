"""Tests for the phases of an experiment."""

import logging
from pathlib import Path
from unittest.mock import patch

import pytest

from testbed.runner import experiment
from testbed.runner.events import Listener
from testbed.runner.experiment import Options, report_experiment, run_experiment
from testbed.runner.loading import read_experiment
from testbed.runner.planning import find_missing_or_stale

EXPERIMENT = """\
network: {preset: star, workers: 2, links: {rate: 10 Mbit/s, delay: 10 ms}}
workload: {data: digits, model: softmax, batch: 16, lr: 0.1}
compute: {step: 40 ms}
algorithms: [ssgd]
horizon: {time: 1 s, evaluate_every: 0.5 s, target: 60%}
engine: sim
"""


@pytest.mark.parametrize(("tune", "num_phases"), [("", 1), ("tune: {lr: [0.1, 0.2], seeds: [1001]}", 2)])
def test_plans_once_per_phase(tune: str, num_phases: int, tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT + tune)
    sweep = read_experiment(tmp_path / "x.yaml")
    caplog.set_level(logging.DEBUG, "testbed")
    for expected in (num_phases, 1):  # the second call has no trials left
        with (
            patch.object(experiment, find_missing_or_stale.__name__, wraps=find_missing_or_stale) as planner,
            patch.object(experiment, report_experiment.__name__),
        ):
            assert run_experiment(sweep, tmp_path, Options(), Listener()).failed == 0
        assert planner.call_count == expected
    assert "plan for x: 0 trials, 0 of 1 runs" in caplog.messages
