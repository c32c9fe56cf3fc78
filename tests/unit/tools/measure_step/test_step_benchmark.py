"""Tests for the step benchmark and generated device profiles."""

from pathlib import Path

import pytest
from typer.testing import CliRunner

from testbed.cli import app
from testbed.errors import UserError
from testbed.spec.loader.expand import expand
from testbed.tools.measure_step.step_benchmark import StepTiming, measure_steps
from testbed.tools.measure_step.step_profile import StepProfile, check_profile_path, choose_batch_sizes
from testbed.tools.measure_step.throughput_benchmark import measure_throughputs
from tests.support.small_experiment import FILE, load


@pytest.mark.exhaustive
def test_larger_batch_takes_longer() -> None:
    small, large = measure_steps("mlp", "digits", (8, 4096), duration=0.2).values()
    assert 0 < small.p5 <= small.median <= small.p95
    assert small.steps >= 10 and 0 < small.utilisation <= 1
    assert large.median > 2 * small.median


def test_report_contains_valid_compute_section(tmp_path: Path) -> None:
    idle = StepTiming(0.00123456, 0.0012, 0.0020001, 2000, 0.99)
    summary, line = idle.format_report("mlp", "digits", 32)
    assert summary == (
        "mlp on digits, batch 32: 1.23 ms per step on one CPU thread (median of 2000; 90% between 1.2 ms and 2 ms)"
    )
    assert load(tmp_path, FILE.replace("compute: {step: 40 ms}", line)).compute.step == 0.00123
    busy = StepTiming(0.00123456, 0.0012, 0.0020001, 2000, 0.5)
    assert busy.format_report("mlp", "digits", 32)[1].startswith("The machine was busy")


def test_profile_round_trip(tmp_path: Path) -> None:
    """200 us + 10 us per sample gives 0.52 ms at batch size 32."""
    steps = {size: StepTiming(2e-4 + 1e-5 * size, 1e-4, 1e-2, 100, 1.0) for size in choose_batch_sizes(64)}
    assert list(steps) == [16, 64, 256] and choose_batch_sizes(1) == [1, 4, 16]
    summary = StepProfile("mlp", "digits", steps).write(tmp_path / "laptop.yaml")
    assert summary[0] == "batch sizes 16, 64, 256: 200 us + 10 us x batch, maximum error 0.0%"
    (run,) = expand(load(tmp_path, FILE.replace("step: 40 ms", "step: ./laptop.yaml")))
    assert (run.compute.step, run.compute.base) == pytest.approx((0.52e-3, 0.2e-3), rel=1e-9)
    assert run.compute.profile.startswith("mlp on ")


@pytest.mark.exhaustive
def test_profile_throughputs_apply_unless_overridden(tmp_path: Path) -> None:
    measured = measure_throughputs()
    StepProfile("mlp", "digits", {32: StepTiming(1e-3, 1e-3, 1e-3, 9, 1.0)}, measured).write(tmp_path / "cpu.yaml")
    for override, aggregation in (("", measured.aggregation), (", aggregation: 3 MB/s", 24e6)):
        (run,) = expand(load(tmp_path, FILE.replace("step: 40 ms", f"step: ./cpu.yaml{override}")))
        assert vars(run.compute.compression) == pytest.approx(vars(measured.compression), rel=0.005)
        assert run.compute.aggregation == pytest.approx(aggregation, rel=0.005)


def test_rejects_invalid_profile_path(tmp_path: Path) -> None:
    existing = tmp_path / "existing.yaml"
    existing.write_text("content")
    assert "already exists; remove it" in check_profile_path(existing)
    assert "use laptop.txt.yaml" in check_profile_path(Path("laptop.txt"))
    assert "is not a writable directory" in check_profile_path(tmp_path / "none" / "a.yaml")
    assert check_profile_path(tmp_path / "new.yaml") == ""


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["mpl"], 'did you mean "mlp"'),
        (["mlp", "--dataset", "digit"], 'did you mean "digits"'),
        (["mlp", "--dataset", "digits", "--output", "laptop"], "must have the extension .yaml"),
        (["lstm", "--dataset", "digits"], "lstm expects text"),
    ],
)
def test_rejects_invalid_arguments(arguments: list[str], message: str) -> None:
    with pytest.raises(UserError, match=message):
        CliRunner().invoke(app, ["measure-step", *arguments], catch_exceptions=False)
