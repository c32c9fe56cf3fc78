"""Tests of guest memory sizing and of the rejection of runs that do not fit."""

import shutil
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest

from testbed.engines.virtual import capacity
from testbed.engines.virtual.capacity import get_max_jobs, get_memory_budget, require_memory
from testbed.engines.virtual.guest import Guest
from testbed.engines.virtual.sizing import compute_guest_size, estimate_memory, lay_out_slots
from testbed.errors import UserError
from testbed.network.model import Channel, Tcp
from testbed.spec.run import FidelityConfig, RunSpec, Workload
from tests.support.cli import run_cli
from tests.support.small_runs import make_small_run, star


def test_small_run_gets_the_minimum() -> None:
    assert compute_guest_size(make_small_run()) == 1024


@pytest.mark.parametrize(
    ("tcp", "queued"), [(Tcp(), 50e6), (Tcp(buffer=10**7), 10e6), (Tcp(buffer=10**7, streams=4), 40e6)]
)
@pytest.mark.parametrize(("loss", "stored"), [(0.0, 1 / 4), (0.01, 1)])
def test_sockets_hold_a_message_or_a_full_buffer(tcp: Tcp, queued: float, loss: float, stored: float) -> None:
    """Padding takes only metadata, which is as large as the data if loss disables GSO."""
    queued *= stored
    run = make_small_run(
        network=star(*[Channel(1e9, 0.1, loss=loss)] * 10), tcp=tcp, workload=Workload("digits", "softmax", 8, 0.1)
    )
    padded = replace(run, workload=replace(run.workload, payload=50_000_000))
    assert 10 * queued < estimate_memory(padded) - estimate_memory(run) < 15 * queued
    assert 0.75 * compute_guest_size(padded) * 2**20 > 10 * 9 * queued  # all-to-all traffic causes no memory pressure


def test_parallel_runs_must_fit_together() -> None:
    runs = [make_small_run(fidelity=FidelityConfig(memory=get_memory_budget() * 2 // 3))] * 4
    require_memory(runs)
    assert get_max_jobs(runs) == 1
    with pytest.raises(UserError, match=r"4 parallel runs need about .* lower --jobs"):
        require_memory(runs, 4)


@pytest.mark.exhaustive
def test_oversized_run_is_rejected(tmp_path: Path) -> None:
    """100 workers x 100 GB, plus a quarter, are 12.5 TB. A quarter of that is stored."""
    (tmp_path / "x.yaml").write_text(
        "network: {preset: star, workers: 100, links: {bandwidth: 1 Gbit/s, rtt: 9 ms},"
        " tcp: {buffer: 2 GB, streams: 64}}\n"
        "workload: {data: digits, model: softmax, batch_size: 4, lr: 0.1, payload: 100 GB}\n"
        "compute: {step: 1 s}\nalgorithms: [fedavg]\nhorizon: {time: 60 s, evaluate_every: 1 s, target: 99%}\n"
    )
    result = run_cli(tmp_path, "run", "x.yaml")
    assert result.returncode == 2
    assert "x: the guest needs about 3,12" in result.stderr
    assert "x: the guest needs about 3,12" in run_cli(tmp_path, "check", "x.yaml").stderr
    assert not (tmp_path / "results").exists()


def make_resnet_run(num_workers: int) -> RunSpec:
    workload = Workload("digits", "resnet18", 2, 0.1, momentum=0.9)
    return make_small_run(network=star(*[Channel(1e9, 0.005)] * num_workers), workload=workload)


def set_free_memory(monkeypatch: pytest.MonkeyPatch, gigabytes: int) -> None:
    monkeypatch.setattr(capacity, "get_free_memory", lambda: gigabytes * 10**9)
    usage = shutil.disk_usage("/")._replace(free=10**12)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: usage)


@pytest.mark.parametrize(("num_workers", "measured"), [(4, 3.0e9), (16, 11.8e9)])
def test_estimate_is_near_the_measured_memory(num_workers: int, measured: float) -> None:
    """The figures are those of NBSync and NetMax in benchmarks/large_models.py."""
    assert estimate_memory(make_resnet_run(num_workers)) == pytest.approx(measured, rel=0.2)


def test_estimate_limits_parallel_runs_but_refuses_none_that_may_fit(monkeypatch, caplog) -> None:
    """SSGD occupies 7.6 GB with 16 workers. Three copies of the model for each node are 2.3 GB."""
    runs = [make_resnet_run(16)] * 3
    set_free_memory(monkeypatch, 30)
    require_memory(runs)
    assert get_max_jobs(runs) == capacity.limit_jobs(runs, 2) == 2
    assert not caplog.text
    set_free_memory(monkeypatch, 9)
    require_memory(runs)
    assert "a run may need about" in caplog.text
    assert get_max_jobs(runs) == capacity.limit_jobs(runs, 2) == capacity.count_compute_processes(runs, 1) == 1
    set_free_memory(monkeypatch, 2)
    with pytest.raises(UserError, match=r"only 2\.0 GB is available"):
        require_memory(runs)


@pytest.mark.parametrize(("num_nodes", "has_spare_memory"), [(9, False), (10, True)])
def test_only_guests_above_2_gib_get_spare_memory(num_nodes: int, has_spare_memory: bool) -> None:
    run = make_resnet_run(9)
    with closing(Guest("test", Path("linux"))) as guest:
        guest.set_memory(run, lay_out_slots(run, num_nodes))
    assert (guest.memory > compute_guest_size(run)) == has_spare_memory
