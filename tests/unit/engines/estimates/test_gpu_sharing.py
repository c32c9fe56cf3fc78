"""Tests of the number of runs that share the GPUs."""

from dataclasses import replace

import pytest

from testbed.engines.estimates import gpu_sharing
from testbed.engines.estimates.gpu_sharing import count_gpu_slots
from testbed.engines.estimates.workload_timing import GpuUsage, WorkloadTiming
from testbed.spec.run import AlgorithmConfig, RunSpec, TorchConfig
from tests.support.small_runs import make_small_run

GB = 10**9
RUN = make_small_run(engine="sim", torch=TorchConfig("cuda"))
CUSTOM = replace(RUN, algorithm=AlgorithmConfig("mine", "mine", file="mine.py"))


@pytest.fixture(autouse=True)
def machine(monkeypatch: pytest.MonkeyPatch) -> None:
    """Describe 16 cores, 100 GB and two GPUs, and runs with 5 GB of vectors."""
    monkeypatch.setattr(gpu_sharing, "count_cpus", lambda: 16)
    monkeypatch.setattr(gpu_sharing, "estimate_free_memory", lambda: 100 * GB)
    monkeypatch.setattr(gpu_sharing, "list_gpus", lambda device: ["0", "1"])
    monkeypatch.setattr(gpu_sharing, "get_model_bytes", lambda model, data: GB // 10)
    monkeypatch.setattr(gpu_sharing, "count_model_copies", lambda run: 50)


@pytest.mark.parametrize(
    ("runs", "tensors", "available", "host", "expected"),
    [
        ([RUN], 2, 25, 1, 6),  # 1 + 2 + 5 GB fit three times in each GPU
        ([RUN], 2, 140, 1, 16),  # the cores
        ([RUN], 2, 140, 24, 4),  # the host's memory
        ([RUN], 30, 25, 1, 2),  # a run that seems too large still gets a GPU
        ([CUSTOM], 2, 13, 1, 8),  # its vectors are not on the GPU
        ([CUSTOM], 2, 140, 14, 5),  # but on the host
        ([RUN, CUSTOM], 2, 25, 1, 6),
        ([CUSTOM, RUN], 2, 25, 1, 6),
        ([replace(RUN, torch=TorchConfig("cuda", processes=3))], 2, 140, 1, 3),
    ],
)
def test_scarcest_resource_decides(runs: list[RunSpec], tensors: int, available: int, host: int, expected: int) -> None:
    timing = WorkloadTiming(0, 0, 0, 0, GpuUsage(tensors * GB, available * GB, host * GB))
    assert count_gpu_slots(runs, lambda run: timing) == expected


def test_runs_that_cannot_be_measured_do_not_share() -> None:
    assert count_gpu_slots([RUN], lambda run: None) == 2
