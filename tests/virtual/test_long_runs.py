"""Tests that a run that advances is not stopped by default, and that a stopped run keeps its results."""

from dataclasses import replace

import pytest

from testbed.engines.timeout import DEFAULT_TIMEOUT
from testbed.spec.horizon import Horizon
from testbed.spec.run import AlgorithmConfig
from tests.support.slow_runs import assert_keeps_curve_and_model, execute, interrupt, make_slow_run

on_both_engines = pytest.mark.parametrize("engine", ["sim", "virtual"])
NO_PROGRESS = "timed out after 3600 s without progress"
IDLE_ALGORITHM = """
import os
from testbed.api import Algorithm

class Idle(Algorithm):
    async def worker(self, node):
        for step in range(900 if node.rank == 0 else 0):
            sum(range(200_000))
            os.truncate({clock!r}, 5 * step)
            await node.sleep(0.0001)
"""


@on_both_engines
@pytest.mark.slow
def test_one_call_of_train_may_exceed_the_default_hour(kernel, tmp_path, monkeypatch, engine):
    """Eight local steps take 700 s each, which also exceeds the 600 s for which a guest may be silent."""
    step = "if Slow.steps <= 8: spend(700); time.sleep(0.5)"
    horizon = Horizon(2, 1, 0.99, rounds=1)
    run = make_slow_run(tmp_path, monkeypatch, step, "fedavg", hyper={"local_steps": 8}, horizon=horizon, engine=engine)
    (run_dir,) = execute(tmp_path, [run], kernel, DEFAULT_TIMEOUT)
    assert run_dir.done, run_dir.failure
    assert (tmp_path / "clock").stat().st_size >= 8 * 700


@on_both_engines
@pytest.mark.exhaustive
def test_run_whose_clock_advances_between_reports_is_not_stopped(kernel, tmp_path, monkeypatch, engine):
    """Without any gradient, 75 minutes pass within 0.09 virtual seconds. Reports are at least 0.5 s apart."""
    run = make_slow_run(tmp_path, monkeypatch, "pass", "ssgd", horizon=Horizon(100, 100, 0.99), engine=engine)
    file = tmp_path / "idle.py"
    file.write_text(IDLE_ALGORITHM.format(clock=str(tmp_path / "clock")))
    run = replace(run, algorithm=AlgorithmConfig("idle", "idle", {}, str(file)))
    (run_dir,) = execute(tmp_path, [run], kernel, DEFAULT_TIMEOUT)
    assert run_dir.done, run_dir.failure
    assert (tmp_path / "clock").stat().st_size == 5 * 899


@on_both_engines
@pytest.mark.exhaustive
def test_explicit_hour_limits_the_total_time(kernel, tmp_path, monkeypatch, engine):
    run = make_slow_run(tmp_path, monkeypatch, "time.sleep(0.01); spend(20)", "ssgd", engine=engine)
    (run_dir,) = execute(tmp_path, [run], kernel, 3600.0)
    assert run_dir.failure.startswith("timed out after 3600 s of wall-clock time")
    assert_keeps_curve_and_model(run, run_dir)


@on_both_engines
@pytest.mark.exhaustive
def test_model_that_never_returns_stops_only_its_run(kernel, tmp_path, monkeypatch, engine):
    run = make_slow_run(tmp_path, monkeypatch, "if Slow.steps == 60: hang()", "ssgd", engine=engine)
    healthy = replace(run, seed=2, workload=replace(run.workload, batch_size=16), horizon=Horizon(2, 1, 0.99))
    run_dir, later_dir = execute(tmp_path, [run, healthy], kernel, DEFAULT_TIMEOUT)
    assert run_dir.failure.startswith(NO_PROGRESS)
    assert_keeps_curve_and_model(run, run_dir)
    assert later_dir.done, later_dir.failure


@pytest.mark.exhaustive
def test_simulation_that_hangs_in_native_code_keeps_its_results(tmp_path, monkeypatch):
    run = make_slow_run(tmp_path, monkeypatch, "if Slow.steps == 60: hang_in_native_code()", "ssgd", engine="sim")
    (run_dir,) = execute(tmp_path, [run], None, DEFAULT_TIMEOUT)
    assert run_dir.failure.startswith(NO_PROGRESS)
    assert_keeps_curve_and_model(run, run_dir)


@on_both_engines
@pytest.mark.slow
def test_interrupted_run_keeps_its_results(kernel, tmp_path, monkeypatch, engine):
    run = make_slow_run(tmp_path, monkeypatch, "pass", "adpsgd", engine=engine)
    run_dir = interrupt(tmp_path, run, kernel)
    assert run_dir.failure.startswith("interrupted: KeyboardInterrupt")
    assert_keeps_curve_and_model(run, run_dir)
