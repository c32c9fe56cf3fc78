"""A custom optimiser with a scheduler gives the same weights in real time, on other hosts and on a cluster."""

import pytest
import torch

from testbed.engines.live.checks import check_requirements
from testbed.engines.live.run_process import plan_live_network
from testbed.system.checks import get_failed_checks
from tests.support.cli import run_without_report
from tests.support.dask_cluster import ClusterCommand, dask_cluster
from tests.support.host_lab import Lab
from tests.support.host_results import read_table
from tests.support.live_run import make_run
from tests.support.optimiser_project import SOURCE

pytestmark = [pytest.mark.serial, pytest.mark.timeout(900)]

EXPERIMENT = """
network: {preset: star, workers: 1, links: {bandwidth: 10 Mbit/s, rtt: 0 ms}}
workload: {data: digits, model: mlp, batch_size: 8, optimizer: ./user.py:groups, lr: 0.1, lr_cosine: 100%,
  save_model: true}
compute: {step: 50 ms}
algorithms: [ssgd, {fedavg: {local_steps: 2, optimiser_state: keep}}]
horizon: {rounds: 6, time: 60 s, evaluate_every: 10 ms}
fidelity: {round_trip: 50 ms, goodput: 50%}
engine: sim
"""
FILES = {"x.yaml": EXPERIMENT, "user.py": SOURCE}


def write_files(directory):
    for name, text in FILES.items():
        (directory / name).write_text(text)


def assert_equals_simulation(directory, name):
    assert run_without_report(directory, "x.yaml", "--results", "reference").returncode == 0
    for label in ("ssgd", "fedavg"):
        expected, actual = (
            torch.load(directory / root / label / "seed=1" / "final_model.pt")
            for root in ("reference/x", f"results/{name}")
        )
        torch.testing.assert_close(actual, expected)


def test_live(tmp_path):
    if get_failed_checks(check_requirements([plan_live_network(make_run())])):
        pytest.skip("the live engine is unavailable")
    write_files(tmp_path)
    result = run_without_report(tmp_path, "x.yaml", "--engine", "live")
    assert result.returncode == 0, result.stderr
    assert run_without_report(tmp_path, "x.yaml", "--results", "reference").returncode == 0
    for label in ("ssgd", "fedavg"):  # a live run takes further rounds while it stops
        real, simulated = (tmp_path / root / label / "seed=1" for root in ("results/x-live", "reference/x"))
        losses = {row["version"]: row["loss"] for row in read_table(real, "metrics")}
        last = read_table(simulated, "metrics")[-1]
        assert losses[last["version"]] == pytest.approx(last["loss"], abs=1e-4)


def test_hosts(tmp_path):
    files = {**FILES, "x.yaml": EXPERIMENT.replace("fidelity:", "#")}
    with Lab(tmp_path, 2, files) as lab:
        commands = lab.torchrun("x.yaml", **lab.create_certificates())
        assert [command.wait() for command in commands] == [0, 0], commands[0].output
    assert_equals_simulation(lab.get_project(0), "x-hosts")


def test_cluster(tmp_path):
    write_files(tmp_path)
    with dask_cluster(tmp_path / "dask", workers=1) as cluster:
        outcome = ClusterCommand(tmp_path, cluster.address).wait()
        assert outcome[0] == 0, outcome
    assert_equals_simulation(tmp_path, "x")
