"""Tests for guest sizing and the reporting of exhausted resources."""

import json
import sys
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from testbed.network.model import Channel, Tcp
from testbed.record.results import load_results
from testbed.record.run_dir import RunDir
from testbed.record.tables import read_rows
from testbed.runner.executor import LocalExecutor
from testbed.runner.loading import read_experiment
from testbed.spec.horizon import Horizon
from testbed.spec.run import AlgorithmConfig, Compute, FidelityConfig, ProgramSpec, RunSpec, Workload
from tests.support.guest import SCRIPTS, RunInGuest
from tests.support.small_runs import make_small_run, run_virtual, star
from tests.support.timeout import TIMEOUT

pytestmark = pytest.mark.exhaustive

WIRE_BITS = 8 * 1514 / 1448
"""Bits on the wire per byte of payload."""


def read_resources(directory: RunDir) -> Any:
    return json.loads((directory.path / "fidelity.json").read_text())["resources"]


def read_run(directory: Path, network: str, algorithm: str) -> RunSpec:
    (directory / "x.yaml").write_text(
        f"network: {network}\nalgorithms: [{algorithm}]\ncompute: {{step: 1 ms}}\nfidelity: {{flows: 0}}\n"
        "workload: {data: digits, model: softmax, batch_size: 8, lr: 0.1, payload: resnet18}\n"
        "horizon: {rounds: 1, time: 60 s, evaluate_every: 60 s, target: 99%}\n"
    )
    return read_experiment(directory / "x.yaml").runs[0]


def make_broadcast(memory: int | None) -> RunSpec:
    """Return a run whose server queues 3 x 1.2 GB of padding in its sockets, which slow links then hardly drain."""
    load = Workload("digits", "softmax", 8, 0.1, payload=1_200_000_000)
    limits = FidelityConfig(flows=0, memory=memory)
    return make_small_run(
        "fedavg", workload=load, tcp=Tcp(buffer=1_600_000_000), horizon=Horizon(1, 1, 0.9), fidelity=limits
    )


def test_each_limit_raises_its_counter(run_in_guest: RunInGuest) -> None:
    counters = run_in_guest(SCRIPTS / "exhaust_resources.py")
    assert counters["within limits"] == {}
    assert counters["tcp_mem"]["tcp_memory_pressure"] >= 1  # 4 MB do not fit in 100 pages
    assert counters["backlog"] == {"backlog_drops": 19}  # a backlog of 0 admits one packet
    assert counters["neighbours"] == {"neighbour_table_overflows": 3}


@pytest.mark.parametrize(("algorithm", "models"), [("fedavg", 1), ("allreduce", 2 * 3 / 4)])
def test_full_size_round(kernel: Path, tmp_path: Path, algorithm: str, models: float) -> None:
    """FedAvg's first round has only uploads, because every node builds the initial model."""
    (directory,), _ = run_virtual(kernel, tmp_path, [read_run(tmp_path, "star", algorithm)])
    assert directory.done, directory.failure
    assert set(read_resources(directory)["counters"].values()) == {0}
    serialisation = models * 44.7e6 * WIRE_BITS / 100e6
    assert (
        serialisation < max(row["arrived"] for row in read_rows(directory.table_path("messages"))) < 2 * serialisation
    )


def test_guest_holds_all_queued_messages(kernel: Path, tmp_path: Path) -> None:
    (directory,), _ = run_virtual(kernel, tmp_path, [make_broadcast(None)])
    assert directory.done, directory.failure
    assert read_resources(directory)["peak_tcp_memory"] == pytest.approx(3.6e9, rel=0.1)


def test_exhaustion_fails_the_run(kernel: Path, tmp_path: Path) -> None:
    (directory,), _ = run_virtual(kernel, tmp_path, [make_broadcast(2**30)])
    reason = str(directory.failure).splitlines()[0]
    assert "TCP memory pressure" in reason
    assert '"fidelity: {memory: 3 GB}"' in reason
    assert read_resources(directory)["exhausted"]


def test_keep_going_marks_the_run(kernel: Path, tmp_path: Path) -> None:
    run_virtual(kernel, tmp_path, [make_broadcast(1200 * 10**6)], keep_going=True)
    assert "TCP memory pressure" in load_results(tmp_path, "small").done["degraded"].item()


def test_oom_kill_fails_a_program_that_ignores_it(kernel: Path, tmp_path: Path) -> None:
    (tmp_path / "hog.sh").write_text(f"{sys.executable} -S -c 'x = [b\"x\" * 2**24 for _ in range(32)]'\nexit 0\n")
    choice = AlgorithmConfig("hog", "hog", programs=(ProgramSpec("sh hog.sh", ("w1",)),), folder=str(tmp_path))
    run = replace(make_small_run(fidelity=FidelityConfig(flows=0, memory=2**28)), algorithm=choice)
    directory = RunDir.for_run(tmp_path, run)
    assert LocalExecutor(kernel, 1, TIMEOUT).run([(run, directory)], lambda _: None, keep_going=False) == 1
    assert "processes killed for lack of memory: 1" in str(directory.failure)
    assert read_resources(directory)["counters"]["oom_kills"] == 1


def test_guest_kills_a_process_instead_of_evicting_its_code_forever(kernel: Path, tmp_path: Path) -> None:
    """Whether eviction would repeat depends on the instruction at which memory runs out, so the sizes vary."""
    lines = [f"{sys.executable} -S -c '[b\"x\" * {2**24 - 100_000 * i} for _ in range(32)]'" for i in range(30)]
    (tmp_path / "hog.sh").write_text("\n".join([*lines, "exit 0\n"]))
    choice = AlgorithmConfig("hog", "hog", programs=(ProgramSpec("sh hog.sh", ("w1",)),), folder=str(tmp_path))
    run = replace(make_small_run(fidelity=FidelityConfig(flows=0, memory=192 * 2**20)), algorithm=choice)
    directory = RunDir.for_run(tmp_path, run)
    LocalExecutor(kernel, 1, TIMEOUT).run([(run, directory)], lambda _: None, keep_going=False)
    assert "processes killed for lack of memory" in str(directory.failure)


def test_connecting_may_take_minutes(kernel: Path, tmp_path: Path) -> None:
    """Two handshakes with each of 10 workers at 7.5 s take 150 s, as with 250 workers at 300 ms."""
    network = star(*[Channel(1e6, 3.75)] * 10)
    (directory,), _ = run_virtual(
        kernel, tmp_path, [make_small_run(network=network, compute=Compute(1), fidelity=FidelityConfig(flows=0))]
    )
    assert directory.done, directory.failure


def test_default_buffers_limit_the_window(kernel: Path, tmp_path: Path) -> None:
    """Stock Linux advertises half of its 6 MiB receive buffer, and a window is sent once per round trip."""
    network = "{preset: star, workers: 1, links: {bandwidth: 1 Gbit/s, rtt: 200 ms}, tcp: {buffer: default}}"
    # The goodput probe needs a window of 25 MB, and must leave the limits as they were.
    run = replace(read_run(tmp_path, network, "fedavg"), fidelity=FidelityConfig(flows=2))
    (directory,), _ = run_virtual(kernel, tmp_path, [run])
    assert directory.done, directory.failure
    upload = next(row for row in read_rows(directory.table_path("messages")) if row["target"] == "server")
    duration = upload["arrived"] - upload["sent"]
    slow_start = 8  # round trips from 14 kB to 3 MiB
    assert duration == pytest.approx((slow_start + 44.7e6 / (3 * 2**20)) * 0.2, rel=0.15)
