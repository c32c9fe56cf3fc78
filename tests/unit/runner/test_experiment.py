"""Tests for the phases of an experiment."""

import logging
import re
from pathlib import Path
from unittest.mock import MagicMock, patch

import pytest

from testbed.errors import UserError
from testbed.record.run_dir import DirectoryLockedError, lock_experiment
from testbed.runner import experiment, planning
from testbed.runner.events import Listener
from testbed.runner.experiment import ExecutionOptions, plan_experiment, report_experiment, run_experiment
from testbed.runner.loading import read_experiment
from testbed.runner.reuse.staleness import find_missing_or_stale
from tests.support.cli import run_cli, run_without_report

EXPERIMENT = """\
network: {preset: star, workers: 2, links: {bandwidth: 10 Mbit/s, delay: 10 ms}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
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
            patch.object(planning, find_missing_or_stale.__name__, wraps=find_missing_or_stale) as planner,
            patch.object(experiment, report_experiment.__name__),
        ):
            assert run_experiment(sweep, tmp_path, ExecutionOptions(), Listener()).num_failed == 0
        assert planner.call_count == expected
    assert "plan for x: 0 trials, 0 of 1 runs" in caplog.messages


def run_after_concurrent_command(root: Path, text: str, concurrent_text: str) -> MagicMock:
    """Run an experiment while another command completes between planning and locking, and return its listener."""
    sweeps = []
    for content in (text, concurrent_text):
        (root / "x.yaml").write_text(content)
        sweeps.append(read_experiment(root / "x.yaml"))
    plan, listener = plan_experiment(sweeps[0], root, ExecutionOptions()), MagicMock()
    with patch.object(experiment, report_experiment.__name__):
        run_experiment(sweeps[1], root, ExecutionOptions(), Listener())
        with patch.object(experiment, plan_experiment.__name__, return_value=plan):
            assert run_experiment(sweeps[0], root, ExecutionOptions(), listener).num_failed == 0
    return listener


@pytest.mark.parametrize("tune", ["", "tune: {lr: [0.1, 0.2], seeds: [1001]}\n"])
def test_skips_runs_finished_since_planning(tune: str, tmp_path: Path) -> None:
    text = EXPERIMENT + tune
    listener = run_after_concurrent_command(tmp_path, f"{text}seeds: [1, 2]", f"{text}seeds: [1]")
    assert [run.seed for call in listener.running.call_args_list for run in call.args[0].runs] == [2]


def test_rejects_conflicting_run_finished_since_planning(tmp_path: Path) -> None:
    with pytest.raises(UserError, match=r"workload\.lr: 0\.2 -> 0\.1"):
        run_after_concurrent_command(tmp_path, EXPERIMENT, EXPERIMENT.replace("lr: 0.1", "lr: 0.2"))


@pytest.mark.parametrize(("held", "num_trials"), [("x", 0), ("x-sim", 2)])
def test_trials_and_runs_have_separate_locks(held: str, num_trials: int, tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT.replace("engine: sim", "tune: {lr: [0.1, 0.2]}"))
    with lock_experiment(tmp_path / held), pytest.raises(DirectoryLockedError, match=f"/{held} is in use"):
        run_experiment(read_experiment(tmp_path / "x.yaml", "sim"), tmp_path, ExecutionOptions(), Listener())
    assert len(list(tmp_path.rglob("DONE"))) == num_trials
    with lock_experiment(tmp_path / "x"), lock_experiment(tmp_path / "x-sim"):  # both have been released
        pass


@pytest.mark.exhaustive
def test_logs_events_only_with_log_level(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    default = run_cli(tmp_path, "run", "x.yaml", "--dry-run")
    assert default.returncode == 0 and "plan for" not in default.stdout + default.stderr
    stderr = run_without_report(tmp_path, "x.yaml", "--log-level", "info").stderr
    plan, start, end = re.findall(r"INFO testbed\.events: (.*)", stderr)
    assert (plan, start) == ("plan for x: 0 trials, 1 of 1 runs", "ssgd seed 1 started")
    assert re.fullmatch(r"ssgd seed 1 ended after [\d.]+ s \(done\)", end)
