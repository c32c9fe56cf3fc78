"""Tests of the summary line of `testbed exec`."""

from dataclasses import replace

import pytest

from testbed.engines.programs.supervisor import CUDA_ERROR, ProgramResult
from testbed.spec.run import ProgramSpec
from testbed.terminal.program_output import format_details, format_outcome
from tests.support.result_factory import make_run_spec


@pytest.mark.parametrize(("seconds", "duration"), [(0.000557568, "0.6 ms"), (15.0123, "15.012 s")])
def test_reports_duration_and_traffic(seconds: float, duration: str) -> None:
    outcome = ProgramResult({"w1": 0, "w2": 0}, {"w1": 0.0, "w2": seconds}, total_bytes=1_250_000)
    assert format_outcome(outcome) == f"2 programs finished in {duration} (virtual time); WAN traffic: 1.250 MB"


@pytest.mark.parametrize(
    "error", ["Torch not compiled with CUDA enabled", "Distributed package doesn't have NCCL built in"]
)
def test_suggests_cuda_mapping(error: str) -> None:
    run = make_run_spec("ddp", 1)
    run = replace(run, algorithm=replace(run.algorithm, programs=(ProgramSpec("python train.py"),)))
    outcome = ProgramResult({"w1": 1}, needs_cuda=bool(CUDA_ERROR.search(f"RuntimeError: {error}")))
    assert "--cuda-as-cpu" in format_details(outcome, run)[-1]
    assert format_details(replace(outcome, needs_cuda=False), run) == []
