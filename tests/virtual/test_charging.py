"""Tests of the compute time that programs are charged."""

import re
from pathlib import Path

import pytest

from tests.support.cli import VENV_PATH, run_cli
from tests.support.orphans import ROOT
from tests.support.torchscript import HAS_TORCHSCRIPT

PROGRAMS = ROOT / "tests/support/programs"
pytestmark = [pytest.mark.exhaustive, pytest.mark.usefixtures("kernel")]


def execute(folder: Path, sections: str, *arguments: str, workers: int = 1, rate: str = "10 Mbit/s"):
    network = f"network: {{preset: star, workers: {workers}, links: {{bandwidth: {rate}, rtt: 0.2 ms}}}}\n"
    (folder / "net.yaml").write_text(network + sections)
    result = run_cli(folder, "exec", "net.yaml", *arguments, PATH=VENV_PATH)
    assert result.returncode == 0, result.stdout + result.stderr
    return result


def parse_times(output: str) -> dict[str, float]:
    return {name: float(seconds) for name, seconds in re.findall(r"(\w+) ([\d.e-]+)$", output, re.MULTILINE)}


def test_step_time_is_independent_of_loop_style(tmp_path: Path) -> None:
    result = execute(tmp_path, "compute: {step: 10 s}", "--", "python", str(PROGRAMS / "loop_styles.py"))
    times = parse_times(result.stdout)
    steps = dict.fromkeys(times, 1) | {"accumulation_of_4": 4, "gan": 2, "inference": 0}
    assert len(times) == (34 if HAS_TORCHSCRIPT else 33)
    assert times == pytest.approx({name: 10 * count for name, count in steps.items()}, abs=0.05)
    total = 3 * sum(steps.values())
    assert f"w1: {total} steps, {10 * total:,}.000 s charged" in result.stderr


def test_gpu_script_overlaps_and_pipelines(tmp_path: Path) -> None:
    command = "--cuda-as-cpu", "--", "python", str(PROGRAMS / "parallel_styles.py")
    result = execute(tmp_path, "compute: {step: 2.4 s}", *command, workers=2, rate="1 Mbit/s")
    times = parse_times(result.stdout)
    # Each of the eight 16 kB gradients takes 0.14 s to send and 0.2 s to compute, so only the last is not hidden.
    assert 2.4 < times["ddp"] < 2.4 + 2 * 0.14  # without overlap: 2.4 + 8 * 0.14
    # GPipe takes the sum of a micro-batch's stage times, and the slowest stage's time for each further micro-batch.
    assert times["even"] == pytest.approx(0.6 + 3 * 0.3, rel=0.03)
    assert times["uneven"] == pytest.approx(0.6 + 3 * 0.45, rel=0.03)
    assert 1.2 <= times["zero_bubble"] < times["even"]
    # Three steps of each style, of which w1 has 1, 1/2, 3/4 and 1/2, and two steps of batch normalisation.
    assert "w1: 14 steps, 24.600 s charged" in result.stderr and "w2: 14 steps, 21.000 s charged" in result.stderr
    assert "the collectives are gloo's" in result.stderr and "almost nothing" not in result.stderr


def test_operators_are_charged_by_throughput(tmp_path: Path) -> None:
    result = execute(tmp_path, "compute: {flops: 2 FLOP/s}", "--", "python", str(PROGRAMS / "operators.py"))
    # A multiply-add takes 1 s, and the backward pass computes two gradients of the forward pass's cost each.
    multiply_adds = {
        "linear": 3 * (3 * 4 * 5),
        "convolution": 3 * (4 * 3 * 3) * (3 * 3),  # outputs x kernel, with one input channel per group
        "transposed": 3 * (2 * 4) * (3 * 2),  # inputs x (output channels x kernel)
        "attention": (2 + 5) * 2 * (3 * 3 * 4),  # products x heads x (queries x keys x features)
        "compiled": 3 * (3 * 4 * 5),
        "inference": 3 * 4 * 5,
    }
    assert parse_times(result.stdout) == pytest.approx(multiply_adds, abs=0.2)


def test_explicit_charges_follow_the_clock_of_the_run(tmp_path: Path) -> None:
    (tmp_path / "steps.py").write_text(
        "from testbed_compute import charge\ncharge(steps=2)\ncharge(seconds=0.25, steps=0)\n"
    )
    sections = """
compute: {step: 1 s, slowdown: [1, 3], changes: [{at: 0 s, worker: w1, slowdown: 7, duration: 5 s}]}
programs:
  - {run: testbed-charge --steps 4, on: [w2, server]}
  - {run: python steps.py, on: w1, after: 5 s}
"""
    result = execute(tmp_path, sections, workers=2)
    assert "w1: 2 steps, 2.250 s charged" in result.stderr  # the slow phase is over when it starts
    assert "w2: 4 steps, 12.000 s charged" in result.stderr and "server: 4 steps, 0.000 s charged" in result.stderr
    assert "finished in 12.0" in result.stderr
    assert "warning: 3 hosts trained but exchanged almost nothing" in result.stderr
