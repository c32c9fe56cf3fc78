"""Tests for device profiles and step time fitting."""

from __future__ import annotations

from pathlib import Path

import pytest
from typer.testing import CliRunner

from testbed.analysis.text.caption import compute_in_words
from testbed.cli import app
from testbed.spec.expand import expand
from testbed.spec.sections.profiles import fitted, published
from tests.support.small_experiment import FILE, faults, load


def test_fit_recovers_exact_line() -> None:
    line = fitted({size: 0.003 + 0.0005 * size for size in (8, 32, 128)})
    assert (line.base, line.sample) == pytest.approx((0.003, 0.0005))


def test_fitted_base_is_non_negative() -> None:
    """1 s for 8 and 8 s for 32 would need a base of -4/3 s.

    With base 0, (8a - 1)^2 + (4a - 1)^2 is minimised at a = (8 + 4) / (64 + 16).
    """
    line = fitted({8: 1.0, 32: 8.0})
    assert (line.base, line.sample) == pytest.approx((0, 0.15))


def test_single_measurement_scales_proportionally() -> None:
    assert fitted({1: 0.5}).of(4) == 2
    assert published()["v100/resnet-50"].per_sample.of(32) == pytest.approx(32 / 384)


def test_builtin_profile_matches_published_throughput(tmp_path: Path) -> None:
    """A P100 trains ResNet-50 at 195 images/s with batch size 32 and 219 images/s with 64."""
    text = FILE.replace("40 ms", "p100/resnet-50")
    for batch, rate in ((32, 195), (64, 219)):
        (run,) = expand(load(tmp_path, text.replace("batch: 32", f"batch: {batch}")))
        assert run.compute.step == pytest.approx(batch / rate)
        assert run.compute.base == pytest.approx(2 * 32 / 195 - 64 / 219)  # intercept
        assert run.compute.profile == "ResNet-50 on Tesla P100"


def test_builtin_profiles_are_listed_and_attributed() -> None:
    output = CliRunner().invoke(app, ["profiles"]).stdout
    assert all(name in output and "https://" in profile.source for name, profile in published().items())
    assert max(map(len, output.splitlines())) <= 80


def test_custom_profile(tmp_path: Path) -> None:
    (tmp_path / "pi.yaml").write_text("device: Pi\nmodel: cnn\nsamples_per_s: {8: 4, 24: 6}\n")  # 2 s and 4 s
    (run,) = expand(load(tmp_path, FILE.replace("40 ms", "./pi.yaml")))
    assert (run.compute.step, run.compute.base) == pytest.approx((1 + 32 / 8, 1))


def test_caption_includes_step_time_source(tmp_path: Path) -> None:
    """32 images at 195 images/s take 164 ms."""
    output = []
    for step in ("p100/resnet-50", "measured"):
        (run,) = expand(load(tmp_path, FILE.replace("40 ms", step)))
        output.append(compute_in_words(run.compute))
    assert output == [
        "modelled compute 164 ms/step (ResNet-50 on Tesla P100; 36 ms for any batch size)",
        "compute time MEASURED during the run, so not reproducible",
    ]
    assert "no run will repeat" in CliRunner().invoke(app, ["check", str(tmp_path / "small.yaml")]).stdout


HEAD = "device: Pi\nmodel: cnn\n"


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (f"{HEAD}step: {{base: 1 ms, sample: 2}}", "pi.yaml:3: step.sample: 2 has no unit"),
        (f"{HEAD}step: {{base: 1 ms, sample: 2 kB}}", 'pi.yaml:3: step.sample: "2 kB" is a size, not a duration.'),
        (f"{HEAD}step: {{base: 0 s, sample: 0 s}}", "pi.yaml:3: step.sample: must be more than 0"),
        (HEAD, "pi.yaml:1: must say how long a step takes, in exactly one way"),
        ("model: cnn\nstep: {base: 0 s, sample: 1 s}", "pi.yaml:1: device: is missing"),
        (f"{HEAD}samples_per_s: 9", "pi.yaml:3: samples_per_s: 9 is not a throughput"),
        (
            f"{HEAD}samples_per_s: {{8: 0}}",
            "pi.yaml:3: samples_per_s.8: 0 is not a number of samples per second; write more than 0",
        ),
        (f"{HEAD}samples_per_s: {{many: 1}}", 'pi.yaml:3: samples_per_s.many: "many" is not a batch size'),
        (f"{HEAD}samples_per_s: {{8: 1, 16: 9}}", "pi.yaml:3: samples_per_s: a larger batch would take less time"),
        (f"{HEAD}speed: 9\n", 'pi.yaml:3: speed: "speed" is not a known key'),
        ("a: [", "pi.yaml:1: is not YAML"),
    ],
)
def test_rejects_invalid_profile(tmp_path: Path, text: str, message: str) -> None:
    (tmp_path / "pi.yaml").write_text(text)
    (error,) = faults(tmp_path, FILE.replace("40 ms", "./pi.yaml"))
    assert error.startswith(message)


@pytest.mark.parametrize(
    ("step", "message"),
    [
        ("p100/resnet50", 'small.yaml:6: compute.step: "p100/resnet50" is not a duration like "40 ms", the path of a'),
        ("p100/resnet50", 'did you mean "p100/resnet-50"'),
        ("./none.yaml", 'small.yaml:6: compute.step: "./none.yaml" is not a file; write its path'),
    ],
)
def test_rejects_unknown_profile(tmp_path: Path, step: str, message: str) -> None:
    (error,) = faults(tmp_path, FILE.replace("40 ms", step))
    assert message in error


@pytest.mark.parametrize(
    ("compute", "worker", "step"),
    [("{step: 1e30 s}", "w1", "1e+30 s"), ("{step: 1 s, slowdown: {w2: 61}}", "w2", "61 s")],
)
def test_rejects_step_longer_than_horizon(tmp_path: Path, compute: str, worker: str, step: str) -> None:
    (error,) = faults(tmp_path, FILE.replace("{step: 40 ms}", compute))
    expected = f"60 s is too short for the first step of {worker} ({step})"
    assert error == f"small.yaml:9: horizon.time: {expected}; increase the time or speed up the worker."
    assert load(tmp_path, FILE.replace("40 ms", "60 s"))
