"""Tests of collectives in timing-only runs on hosts with two GPUs. The program asserts their values itself."""

import json
from pathlib import Path
from typing import Any

import pytest

from tests.support.cli import VENV_PATH, run_cli
from tests.support.orphans import ROOT

pytestmark = pytest.mark.exhaustive

PROGRAM = ROOT / "tests" / "support" / "programs" / "collectives.py"
EXPERIMENT = """
network:
  sites: {a: {hosts: [w1]}, b: {hosts: [w2]}}
  links: [{between: [a, b], bandwidth: 1 Gbit/s, rtt: 100 ms, queue: 100 MB}]
  tcp: {streams: 4, slow_start_after_idle: false}
compute: {flops: 100 TFLOP/s, devices: 2, interconnect: 25 GB/s}
"""
DELAY = 0.05
GOODPUT = 1e9 / 8 * 1448 / 1514


@pytest.fixture(scope="module")
def report(kernel: Path, tmp_path_factory: pytest.TempPathFactory) -> dict[str, Any]:
    folder = tmp_path_factory.mktemp("collectives")
    (folder / "a.yaml").write_text(EXPERIMENT)
    options = "--timing-only", "--cuda-as-cpu", "--env", "NCCL_MIN_NCHANNELS=8"
    result = run_cli(folder, "exec", "a.yaml", *options, "--", "torchrun", str(PROGRAM), PATH=VENV_PATH)
    assert result.returncode == 0, result.stderr
    line = next(line for line in result.stdout.splitlines() if line.startswith("w1 | {"))
    return json.loads(line.removeprefix("w1 | ")) | {"messages": result.stderr}


def test_one_rank_starts_for_each_device(report: dict[str, Any]) -> None:
    assert (report["devices"], report["world"]) == (2, 4)


def test_traffic_within_a_host_has_the_rate_of_the_interconnect(report: dict[str, Any]) -> None:
    assert report["inside"] == pytest.approx(1e9 / 25e9, rel=0.01)


def test_small_all_reduce_takes_one_round_trip(report: dict[str, Any]) -> None:
    assert report["small"] == pytest.approx(2 * DELAY, rel=0.01)


def test_ring_moves_two_slices_per_channel_and_hop(report: dict[str, Any]) -> None:
    assert report["ring"] == pytest.approx(48 / 4 * (DELAY + 2 * 2**20 / GOODPUT), rel=0.05)


def test_tree_is_faster_than_any_ring(report: dict[str, Any]) -> None:
    assert 50e6 / GOODPUT < report["tree"] - DELAY < 1.5 * 50e6 / GOODPUT


def test_integers_take_one_byte_each(report: dict[str, Any]) -> None:
    assert 25e6 / GOODPUT < report["int8"] - DELAY < 2 * 25e6 / GOODPUT


def test_exit_of_a_rank_reaches_another_host(report: dict[str, Any]) -> None:
    assert report["failure"].startswith("allreduce failed")


def test_only_ignored_settings_warn(report: dict[str, Any]) -> None:
    assert report["messages"].count("ignore NCCL_MIN_NCHANNELS") == 1
    assert "remove it" not in report["messages"]
