"""Tests for the candidate selection of `testbed advise`."""

import re
import shutil
from pathlib import Path

import pytest

from testbed.errors import UserError
from testbed.paths import ALGORITHMS
from testbed.record.progress import Progress
from testbed.runner.events import Batch, Listener
from testbed.runner.experiment import ExecutionOptions
from testbed.runner.loading import read_experiment
from testbed.spec.loader.sweep import Sweep
from testbed.tools.studies import advice
from testbed.tools.studies.advice import advise, derive_results_name, read_sections
from testbed.tools.studies.advice_progress import AdviceProgress, Status
from tests.support.cli import SKIP_REPORT, run_cli
from tests.support.cli_cases import EXPERIMENT


def test_first_stage_keeps_custom_algorithms_and_failures(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The custom algorithm sets its learning rate, and the failure occurs after the first stage ends at 10/64 s."""
    shutil.copy(ALGORITHMS / "ssgd.py", tmp_path / "my_idea.py")
    text = EXPERIMENT.replace("[ssgd,", "[{./my_idea.py: {lr: 0.2}},") + "failures: {w2: 5 s}\n"
    (tmp_path / "mine.yaml").write_text(text)
    sweeps: list[Sweep] = []

    def capture(sweep: Sweep, *_: object) -> None:
        sweeps.append(sweep)
        raise UserError("stopped by test")

    monkeypatch.setattr(advice, "run_experiment", capture)
    sections = read_sections(tmp_path / "mine.yaml")
    assert sections is not None
    with pytest.raises(UserError, match="stopped by test"):
        advise(sections, "advice-mine", tmp_path, tmp_path / "results", ExecutionOptions(), None)  # type: ignore[arg-type]
    (stage,) = sweeps
    assert "my_idea" in {run.algorithm.label for run in stage.runs}
    assert {(run.horizon.time, run.failures[0].time) for run in stage.runs} == {(10 / 64, 5.0)}


def test_results_name_depends_on_inputs(tmp_path: Path) -> None:
    (tmp_path / "my plan (1).yaml").write_text(EXPERIMENT)
    (tmp_path / "named.yaml").write_text(f"name: second\n{EXPERIMENT}")
    assert derive_results_name("homes") == "advice-homes"
    assert derive_results_name("homes", "2 MB", "100ms") == "advice-homes-2MB-100ms"
    assert derive_results_name(str(tmp_path / "my plan (1).yaml")) == "advice-my-plan-1"
    assert derive_results_name(str(tmp_path / "named.yaml")) == "advice-second"


def test_dry_run_lists_the_stages_and_writes_nothing(tmp_path: Path) -> None:
    result = run_cli(tmp_path, "advise", "homes", "--payload", "cnn", "--algorithms", "SSGD,FedAvg", "--dry-run")
    assert (result.returncode, result.stderr, list(tmp_path.iterdir())) == (0, "", [])
    assert re.findall(r"Stage (\d) of 3, \w+: (\d+) ", result.stdout) == [("1", "2"), ("2", "30"), ("3", "9")]


def test_time_left_covers_later_stages_and_follows_measurements(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    runs = read_experiment(tmp_path / "x.yaml", "sim").runs[:2]

    def finish_first_run(seconds: float) -> Status:
        statuses: list[Status] = []
        progress = AdviceProgress(runs, {"tuning": 24, "validation": 9}, 1, Listener(), statuses.append)
        progress.start_round(3)
        with progress.running(Batch(tuple(runs), lambda: None)) as update:
            update(Progress(runs[0].title, runs[0].seed, "done", time=runs[0].horizon.time, machine_seconds=seconds))
        return statuses[-1]

    status = finish_first_run(1000)
    assert str(status).startswith("Stage 1 of 3, screening (round 4, runs of 10 s): 1 of 2 runs done, about ")
    # One more run and 24 trials of the same length, and 9 runs of half of it.
    assert status.seconds_left == status.max_seconds_left == pytest.approx(1000 * (1 + 24 + 9 / 2), rel=0.2)
    assert finish_first_run(10).seconds_left < 500


@pytest.mark.exhaustive
def test_repeats_no_warning_and_resumes_full_evaluation(tmp_path: Path) -> None:
    """The target is out of reach, so the command ends after the four rounds of its first stage."""
    (tmp_path / "rtt.csv").write_text("from,to,rtt (ms),bandwidth (Mbit/s)\na,b,20,10\nb,a,20,10\n")
    text = """
network: {matrix: rtt.csv}
workload: {data: digits, model: softmax, batch_size: 8, lr: 0.001}
compute: {step: 100 ms}
horizon: {time: 1 s, evaluate_every: 1 s, target: 99%, evaluation: full}
"""
    for content in (text, text.replace(", evaluation: full", "")):
        (tmp_path / "x.yaml").write_text(content)
        result = run_cli(tmp_path, "advise", "x.yaml", "--algorithms", "ssgd,fedavg", "-j", "1", **{SKIP_REPORT: "1"})
        assert "no algorithm reaches 99%" in result.stderr and result.stderr.count("rtt.csv") == 1
        assert re.findall(r"screening \(round (\d)", result.stdout)[-1] == "4"


def test_accepts_the_options_that_widen_a_search(tmp_path: Path) -> None:
    command = ("advise", "homes", "--payload", "cnn", "--algorithms", "ssgd,fedavg", "--dry-run")
    wider = ("--set", "tune.lr={min: 0.01, max: 3}", "--set", "tune.space.fedavg.local_steps=[2, 8, 32]")
    result = run_cli(tmp_path, *command, *wider, "--set", "tune.trials=20")
    assert "46 simulated trials" in result.stdout, result.stderr  # two algorithms have 20 trials and 3 repeats each
    for setting in (
        "tune.trials=many",
        "tune.space=3",
        "tune.space.fedavg.steeps=[1, 2]",
        "tune.space.fedav.lr=[1, 2]",
    ):
        result = run_cli(tmp_path, *command, "--set", setting)
        assert result.returncode == 2 and "--set: tune." in result.stderr, result.stderr
