"""Tests for device profiles and step time fitting."""

from pathlib import Path

import pytest
from typer.testing import CliRunner

from testbed.analysis.text.phrases.settings import list_compute_phrases
from testbed.cli import app
from testbed.spec.loader.expand import expand
from testbed.spec.sections.profiles import fit_step_model, load_builtin_profiles
from tests.support.small_experiment import FILE, collect_diagnostics, load


def test_fit_recovers_exact_line() -> None:
    line = fit_step_model({size: 0.003 + 0.0005 * size for size in (8, 32, 128)})
    assert (line.base, line.sample) == pytest.approx((0.003, 0.0005))


def test_fitted_base_is_non_negative() -> None:
    """1 s for 8 and 8 s for 32 would need a base of -4/3 s.

    With base 0, (8a - 1)^2 + (4a - 1)^2 is minimised at a = (8 + 4) / (64 + 16).
    """
    line = fit_step_model({8: 1.0, 32: 8.0})
    assert (line.base, line.sample) == pytest.approx((0, 0.15))


def test_single_measurement_scales_proportionally() -> None:
    assert fit_step_model({1: 0.5}).predict(4) == 2
    assert load_builtin_profiles()["v100/resnet-50"].step_model.predict(32) == pytest.approx(32 / 384)


def test_builtin_profile_matches_published_throughput(tmp_path: Path) -> None:
    """A P100 trains ResNet-50 at 195 images/s with batch size 32 and 219 images/s with 64."""
    text = FILE.replace("40 ms", "p100/resnet-50")
    for batch, rate in ((32, 195), (64, 219)):
        (run,) = expand(load(tmp_path, text.replace("batch_size: 32", f"batch_size: {batch}")))
        assert run.compute.step == pytest.approx(batch / rate)
        assert run.compute.base == pytest.approx(2 * 32 / 195 - 64 / 219)  # intercept
        assert run.compute.profile == "ResNet-50 on Tesla P100"


def test_builtin_profiles_are_listed_and_attributed() -> None:
    output = CliRunner().invoke(app, ["profiles"]).stdout
    assert all(name in output and "https://" in profile.source for name, profile in load_builtin_profiles().items())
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
        output += list_compute_phrases(run.compute)
    assert output == [
        "a modelled time of 164 ms per step (ResNet-50 on Tesla P100; 36 ms for any batch size)",
        "compute times that are measured during the run (so not reproducible)",
    ]
    assert "runs are not reproducible" in CliRunner().invoke(app, ["check", str(tmp_path / "small.yaml")]).stdout


HEAD = "device: Pi\nmodel: cnn\n"


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (f"{HEAD}step: {{base: 1 ms, sample: 2}}", "pi.yaml:3: step.sample: 2 has no unit"),
        (
            f"{HEAD}step: {{base: 1 ms, sample: 2 kB}}",
            'pi.yaml:3: step.sample: "2 kB" is a size; expected a duration such as "20 ms".',
        ),
        (
            f"{HEAD}step: {{base: 0 s, sample: 0 s}}",
            'pi.yaml:3: step.sample: must be greater than 0 if base is 0, e.g. "1 ms".',
        ),
        (HEAD, 'pi.yaml:1: expected exactly one of "step: {base: 10 ms, sample: 1 ms}" and "samples_per_s:'),
        (
            "model: cnn\nstep: {base: 0 s, sample: 1 s}",
            'pi.yaml:1: device: missing required key; use e.g. "device: Raspberry Pi 4".',
        ),
        (
            f"{HEAD}samples_per_s: 9",
            "pi.yaml:3: samples_per_s: expected samples per second by batch size, such as {32: 195, 64: 219}, got 9.",
        ),
        (
            f"{HEAD}samples_per_s: {{8: 0}}",
            "pi.yaml:3: samples_per_s.8: expected a throughput from 1e-6 to 1e12 samples/s, got 0.",
        ),
        (
            f"{HEAD}samples_per_s: {{many: 1}}",
            'pi.yaml:3: samples_per_s.many: expected a positive integer batch size, got "many".',
        ),
        (
            f"{HEAD}samples_per_s: {{8: 1, 16: 9}}",
            "pi.yaml:3: samples_per_s: the implied step time decreases with the batch size; check the throughputs.",
        ),
        (f"{HEAD}speed: 9\n", 'pi.yaml:3: speed: "speed" is not a known key'),
        ("a: [", "pi.yaml:1: invalid YAML: did not find expected node content. Offending line: a: ["),
    ],
)
def test_rejects_invalid_profile(tmp_path: Path, text: str, message: str) -> None:
    (tmp_path / "pi.yaml").write_text(text)
    (error,) = collect_diagnostics(tmp_path, FILE.replace("40 ms", "./pi.yaml"))
    assert error.startswith(message)


@pytest.mark.parametrize(
    ("step", "message"),
    [
        (
            "p100/resnet50",
            'small.yaml:6: compute.step: "p100/resnet50" is not a duration, profile path or built-in profile',
        ),
        ("p100/resnet50", 'did you mean "p100/resnet-50"'),
        (
            "./none.yaml",
            'small.yaml:6: compute.step: no such file: "./none.yaml"; expected a device profile, relative to ',
        ),
    ],
)
def test_rejects_unknown_profile(tmp_path: Path, step: str, message: str) -> None:
    (error,) = collect_diagnostics(tmp_path, FILE.replace("40 ms", step))
    assert message in error


@pytest.mark.parametrize(
    ("compute", "worker", "step"),
    [("{step: 1e30 s}", "w1", "1e+30 s"), ("{step: 1 s, slowdown: {w2: 61}}", "w2", "61 s")],
)
def test_rejects_step_longer_than_horizon(tmp_path: Path, compute: str, worker: str, step: str) -> None:
    (error,) = collect_diagnostics(tmp_path, FILE.replace("{step: 40 ms}", compute))
    expected = f"60 s is too short for the first step of {worker} ({step})"
    assert error == f"small.yaml:9: horizon.time: {expected}; increase the time or speed up the worker."
    assert load(tmp_path, FILE.replace("40 ms", "60 s"))
