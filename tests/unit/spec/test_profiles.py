"""Steps from profiles: the line through measured times, published throughputs, and what is wrong with a file."""

from __future__ import annotations

from pathlib import Path

import pytest
from typer.testing import CliRunner

from testbed.analysis.text.caption import compute_in_words
from testbed.cli import app
from testbed.spec.expand import expand
from testbed.spec.sections.profiles import fitted, published
from tests.support.small_experiment import FILE, faults, load


def test_times_on_a_line_give_that_line() -> None:
    line = fitted({size: 0.003 + 0.0005 * size for size in (8, 32, 128)})
    assert (line.base, line.sample) == pytest.approx((0.003, 0.0005))


def test_the_base_is_never_negative() -> None:
    """1 s for 8 and 8 s for 32 would need a base of -4/3 s.

    Without one, (8a - 1)^2 + (4a - 1)^2 is least at a = (8 + 4) / (64 + 16).
    """
    line = fitted({8: 1.0, 32: 8.0})
    assert (line.base, line.sample) == pytest.approx((0, 0.15))


def test_one_size_is_taken_in_proportion() -> None:
    assert fitted({1: 0.5}).of(4) == 2
    assert published()["v100/resnet-50"].per_sample.of(32) == pytest.approx(32 / 384)


def test_published_steps_are_what_was_published(tmp_path: Path) -> None:
    """A P100 trains ResNet-50 with 195 images a second in batches of 32 and 219 in batches of 64."""
    named = FILE.replace("40 ms", "p100/resnet-50")
    for batch, rate in ((32, 195), (64, 219)):
        (run,) = expand(load(tmp_path, named.replace("batch: 32", f"batch: {batch}")))
        assert run.compute.step == pytest.approx(batch / rate)
        assert run.compute.base == pytest.approx(2 * 32 / 195 - 64 / 219)  # where the line through both meets 0
        assert run.compute.profile == "ResNet-50 on Tesla P100"


def test_every_published_profile_has_a_source_and_is_listed() -> None:
    said = CliRunner().invoke(app, ["profiles"]).stdout
    assert all(name in said and "https://" in profile.source for name, profile in published().items())
    assert max(map(len, said.splitlines())) <= 80


def test_own_profiles(tmp_path: Path) -> None:
    (tmp_path / "pi.yaml").write_text("device: Pi\nmodel: cnn\nsamples_per_s: {8: 4, 24: 6}\n")  # 2 s and 4 s
    (run,) = expand(load(tmp_path, FILE.replace("40 ms", "./pi.yaml")))
    assert (run.compute.step, run.compute.base) == pytest.approx((1 + 32 / 8, 1))


def test_figures_say_where_times_come_from(tmp_path: Path) -> None:
    """32 images at 195 a second take 164 ms."""
    said = []
    for step in ("p100/resnet-50", "measured"):
        (run,) = expand(load(tmp_path, FILE.replace("40 ms", step)))
        said.append(compute_in_words(run.compute))
    assert said == [
        "modelled compute 164 ms/step (ResNet-50 on Tesla P100; 36 ms for any batch size)",
        "compute time MEASURED during the run, so not reproducible",
    ]
    assert "no run will repeat" in CliRunner().invoke(app, ["check", str(tmp_path / "small.yaml")]).stdout


HEAD = "device: Pi\nmodel: cnn\n"


@pytest.mark.parametrize(
    ("text", "fault"),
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
def test_a_damaged_profile(tmp_path: Path, text: str, fault: str) -> None:
    (tmp_path / "pi.yaml").write_text(text)
    (found,) = faults(tmp_path, FILE.replace("40 ms", "./pi.yaml"))
    assert found.startswith(fault)


@pytest.mark.parametrize(
    ("step", "fault"),
    [
        ("p100/resnet50", 'small.yaml:6: compute.step: "p100/resnet50" is not a duration like "40 ms", the path of a'),
        ("p100/resnet50", 'did you mean "p100/resnet-50"'),
        ("./none.yaml", 'small.yaml:6: compute.step: "./none.yaml" is not a file; write its path'),
    ],
)
def test_a_profile_that_does_not_exist(tmp_path: Path, step: str, fault: str) -> None:
    (found,) = faults(tmp_path, FILE.replace("40 ms", step))
    assert fault in found


@pytest.mark.parametrize(
    ("compute", "worker", "step"),
    [("{step: 1e30 s}", "w1", "1e+30 s"), ("{step: 1 s, slowdown: {w2: 61}}", "w2", "61 s")],
)
def test_a_step_that_outlasts_the_run(tmp_path: Path, compute: str, worker: str, step: str) -> None:
    (found,) = faults(tmp_path, FILE.replace("{step: 40 ms}", compute))
    told = f"60 s is too short for the first step of {worker}, which takes {step}"
    assert found == f"small.yaml:9: horizon.time: {told}; write a longer time, or make the worker faster."
    assert load(tmp_path, FILE.replace("40 ms", "60 s"))
