"""Tests that the sim engine refuses an axis over settings that it ignores, and no other."""

from pathlib import Path

import pytest

from testbed.errors import UserError
from testbed.paths import EXPERIMENTS
from testbed.runner.loading import read_experiment
from testbed.runner.validation.ignored_settings import list_ignored, require_simulated_axes
from tests.support.cli_cases import expect_error

EXPERIMENT = """
network: {preset: star, workers: 2, links: {bandwidth: 5 Mbit/s, rtt: 40 ms}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 20 ms}
algorithms: [ssgd, fedavg]
horizon: {time: 6 s, evaluate_every: 1 s, target: 80%}
engine: sim
"""
JITTER = "matrix: {network.links.jitter: [0 ms, 5 ms]}"
FLOWS = "sim: {model: flow}\n"


def check(directory: Path, keys: str, engine: str | None = None, only: tuple[str, ...] = ()) -> None:
    (directory / "x.yaml").write_text(EXPERIMENT + keys)
    require_simulated_axes(read_experiment(directory / "x.yaml", engine, only))


@pytest.mark.parametrize(
    ("keys", "values"),
    [
        (JITTER, '"0 ms" and "5 ms"'),
        ("matrix: {workload.lr: [0.1, 0.2], network.links.qdisc: [red, fq_codel]}", '"red" and "fq_codel"'),
        ("matrix: {queue: {drops: {network.links.ecn: false}, marks: {network.links.ecn: 30 kB}}}", '"drops" and'),
        (FLOWS + "matrix: {network.mtu: [1500, 9000]}", '"1500" and "9000"'),
        ("sim: {slow_start: false}\nmatrix: {network.links.loss: [0%, 1%]}", '"0%" and "1%"'),
        ("sim: {slow_start: false}\nmatrix: {network.tcp.congestion: [cubic, bbr]}", '"cubic" and "bbr"'),
    ],
)
def test_axis_over_an_ignored_setting_is_refused(tmp_path: Path, keys: str, values: str) -> None:
    with pytest.raises(UserError, match=f"same runs for {values}.*use --engine virtual"):
        check(tmp_path, keys)
    check(tmp_path, keys, "virtual")


@pytest.mark.parametrize(
    "keys",
    [
        "matrix: {network.links.loss: [0%, 1%]}",
        "matrix: {network.mtu: [1500, 9000]}",
        FLOWS + "matrix: {network.tcp.congestion: [cubic, bbr]}",
        "sim: {slow_start: false}\nmatrix: {network.links.bandwidth: [1 Mbit/s, 2 Mbit/s]}",
        FLOWS + "matrix: {network.links.bandwidth: [1 Mbit/s, 2 Mbit/s]}",
        "matrix: {network.links.jitter: [5 ms], workload.lr: [0.1, 0.2]}",
        "matrix: {network.links.jitter: [5 ms], 'algorithms[0]': [ssgd, adpsgd]}",
        "matrix: {link: {near: {network.links.jitter: 1 ms}, far: {network.links.rtt: 1 s}}}",
    ],
)
def test_axis_that_the_engine_models_is_accepted(tmp_path: Path, keys: str) -> None:
    assert check(tmp_path, keys) is None


def test_one_value_of_such_an_axis_is_accepted(tmp_path: Path) -> None:
    assert check(tmp_path, JITTER, only=("jitter=5 ms",)) is None


@pytest.mark.parametrize("command", ["run", "check"])
def test_commands_refuse_before_writing(tmp_path: Path, command: str) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT + JITTER)
    assert "axis jitter: the sim engine gives the same runs" in expect_error(tmp_path, command, "x.yaml")


def test_default_experiment_can_fall_back() -> None:
    assert list_ignored(read_experiment(EXPERIMENTS / "default.yaml", "sim")) == []
