"""Tests of round and sample limits."""

from dataclasses import replace
from pathlib import Path

from testbed.engines.sim.engine import SimEngine
from testbed.record.run_dir import RunDir
from tests.support.run_checks import ROUNDS, SAMPLES, assert_round_limit, assert_sample_limit
from tests.support.small_runs import make_small_run


def test_stops_at_round_limit(tmp_path: Path) -> None:
    run = make_small_run("diloco", hyper={"local_steps": 5}, horizon=ROUNDS.horizon, engine="sim")
    run_dir = RunDir.for_run(tmp_path, run)
    SimEngine(lambda progress: None).run([(run, run_dir)])
    assert_round_limit(run_dir)


def test_stops_at_sample_limit(tmp_path: Path) -> None:
    run = replace(SAMPLES, engine="sim")
    run_dir = RunDir.for_run(tmp_path, run)
    SimEngine(lambda progress: None).run([(run, run_dir)])
    assert_sample_limit(run_dir)
