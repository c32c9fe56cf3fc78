"""Tests of guest memory sizing and of the rejection of runs that do not fit."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from testbed.engines.virtual.capacity import get_max_jobs, get_memory_budget, require_memory
from testbed.engines.virtual.sizing import compute_guest_size, estimate_memory
from testbed.errors import UserError
from testbed.network.model import Channel, Tcp
from testbed.spec.run import FidelityConfig, Workload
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
        "network: {preset: star, workers: 100, links: {rate: 1 Gbit/s, rtt: 9 ms}, tcp: {buffer: 2 GB, streams: 64}}\n"
        "workload: {data: digits, model: softmax, batch: 4, lr: 0.1, payload: 100 GB}\n"
        "compute: {step: 1 s}\nalgorithms: [fedavg]\nhorizon: {time: 60 s, evaluate_every: 1 s, target: 99%}\n"
    )
    result = run_cli(tmp_path, "run", "x.yaml")
    assert result.returncode == 2
    assert "x: the guest needs about 3,12" in result.stderr
    assert "x: the guest needs about 3,12" in run_cli(tmp_path, "check", "x.yaml").stderr
    assert not (tmp_path / "results").exists()
