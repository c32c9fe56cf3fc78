"""Measuring a step: numbers in order, lines and files that an experiment file takes, and what is refused."""

from __future__ import annotations

from pathlib import Path

import pytest
from typer.testing import CliRunner

from testbed.cli import app
from testbed.compute.step_benchmark import MeasuredStep, measure_steps
from testbed.compute.step_profile import StepProfile, path_fault, sizes_around
from testbed.compute.throughput_benchmark import measure_throughputs
from testbed.errors import UserError
from testbed.spec.expand import expand
from tests.support.small_experiment import FILE, load


def test_a_larger_batch_takes_longer() -> None:
    small, large = measure_steps("mlp", "digits", (8, 4096), seconds=0.2).values()
    assert 0 < small.low <= small.median <= small.high
    assert small.steps >= 10 and 0 < small.share <= 1
    assert large.median > 2 * small.median


def test_what_is_told_can_be_pasted(tmp_path: Path) -> None:
    quiet = MeasuredStep(0.00123456, 0.0012, 0.0020001, 2000, 0.99)
    said, line = quiet.report("mlp", "digits", 32)
    assert said == (
        "mlp on digits, batch 32: 1.23 ms a step on one thread of this machine "
        "(median of 2000; nine in ten took 1.2 ms to 2 ms)"
    )
    assert load(tmp_path, FILE.replace("compute: {step: 40 ms}", line)).compute.step == 0.00123
    busy = MeasuredStep(0.00123456, 0.0012, 0.0020001, 2000, 0.5)
    assert busy.report("mlp", "digits", 32)[1].startswith("The machine was busy")


def test_a_profile_is_written_and_used(tmp_path: Path) -> None:
    """Steps of 200 us + 10 us a sample: 0.52 ms for the experiment's batch of 32."""
    steps = {size: MeasuredStep(2e-4 + 1e-5 * size, 1e-4, 1e-2, 100, 1.0) for size in sizes_around(64)}
    assert list(steps) == [16, 64, 256] and sizes_around(1) == [1, 4, 16]
    said = StepProfile("mlp", "digits", steps).write(tmp_path / "laptop.yaml")
    assert said[0] == "batches of 16, 64, 256: 200 us + 10 us x batch, 0.0% off at most"
    (run,) = expand(load(tmp_path, FILE.replace("step: 40 ms", "step: ./laptop.yaml")))
    assert (run.compute.step, run.compute.base) == pytest.approx((0.52e-3, 0.2e-3), rel=1e-9)
    assert run.compute.profile.startswith("mlp on ")


def test_measured_throughputs_apply_through_a_profile_unless_overridden(tmp_path: Path) -> None:
    measured = measure_throughputs()
    StepProfile("mlp", "digits", {32: MeasuredStep(1e-3, 1e-3, 1e-3, 9, 1.0)}, measured).write(tmp_path / "cpu.yaml")
    for override, aggregation in (("", measured.aggregation), (", aggregation: 3 MB/s", 24e6)):
        (run,) = expand(load(tmp_path, FILE.replace("step: 40 ms", f"step: ./cpu.yaml{override}")))
        assert vars(run.compute.compression) == pytest.approx(vars(measured.compression), rel=0.005)
        assert run.compute.aggregation == pytest.approx(aggregation, rel=0.005)


def test_nothing_is_overwritten(tmp_path: Path) -> None:
    taken = tmp_path / "taken.yaml"
    taken.write_text("precious")
    assert "exists already; remove it" in path_fault(taken)
    assert "write laptop.txt.yaml" in path_fault(Path("laptop.txt"))
    assert "is not a folder that can be written to" in path_fault(tmp_path / "none" / "a.yaml")
    assert path_fault(tmp_path / "new.yaml") == ""


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        (["mpl"], 'did you mean "mlp"'),
        (["mlp", "--data", "digit"], 'did you mean "digits"'),
        (["mlp", "--data", "digits", "--write", "laptop"], "does not end in .yaml"),
        (["lstm", "--data", "digits"], "lstm takes text"),
    ],
)
def test_what_cannot_be_measured(arguments: list[str], words: str) -> None:
    with pytest.raises(UserError, match=words):
        CliRunner().invoke(app, ["measure-step", *arguments], catch_exceptions=False)
