"""Tests for captions and axis labels."""

import re
from dataclasses import replace
from pathlib import Path

import pytest

from testbed.analysis.comparison import summarise_sweep
from testbed.analysis.figures.sweeps.sweep import plot_sweep
from testbed.analysis.text.axis_labels import format_axis
from testbed.analysis.text.setup import format_setup
from testbed.record import load_results
from tests.support.result_factory import FakeRun, build_star


@pytest.mark.parametrize(
    "axis, values, label, ticks",
    [
        ("rate", ["2 Mbit/s", "1 Gbit/s"], "Bandwidth (Mbit/s)", ["2", "1000"]),
        ("rtt", ["0 ms", "80 ms", "1 s"], "RTT (ms)", ["0", "80", "1000"]),
        ("loss", ["0.1%", "2%"], "Packet loss (%)", ["0.1", "2"]),
        ("local_steps", ["1", "10"], "Local steps", ["1", "10"]),
        ("rate", ["slow", "1 Gbit/s"], "Bandwidth", ["slow", "1 Gbit/s"]),
    ],
)
def test_axis_names_quantity_and_unit(axis: str, values: list[str], label: str, ticks: list[str]) -> None:
    assert format_axis(axis, values) == (label, ticks)


def test_sweep_caption_gives_ranges_and_no_advice(tmp_path: Path) -> None:
    configs = []
    for rate, batch, lr in ((2, 16, 1e-5), (200, 64, 0.1)):
        for label, time in (("fedavg", 10.0), ("ssgd", 50.0)):
            FakeRun(label, 1, [(time, 0.9)], experiment=str(rate), engine="sim").write(
                tmp_path, build_star((rate * 1e6,))
            )
        results = load_results(tmp_path, str(rate))
        specs = {
            key: replace(run, workload=replace(run.workload, batch_size=batch, lr=lr, payload=rate * 10**6))
            for key, run in results.specs.items()
        }
        configs.append(({"bandwidth": f"{rate} Mbit/s"}, replace(results, specs=specs)))
    figure = plot_sweep(summarise_sweep("x", configs), [results for _, results in configs])
    caption = f"{figure.caption} {figure.setup}".replace("\N{EN DASH}", "-")
    ranges = (
        "(star), with a bandwidth of 2-200 Mbit/s",
        "batch size of 16-64 and a learning rate of 1e-05-0.1",
        "a 2-200 MB model",
    )
    for part in ("bandwidth (2 to 200 Mbit/s)", *ranges):
        assert part in caption
    assert "not calibrated" in caption
    assert not re.search(r"testbed|tune:|Hollow|[Ww]hiskers|first configuration|[A-Z]{5}", caption)
    assert (figure.get_supxlabel(), figure.get_supylabel()) == ("Bandwidth (Mbit/s)", "Time to 80% accuracy (s)")


def test_trial_caption_names_its_validation_data(tmp_path: Path) -> None:
    run_dir = FakeRun("fedavg", 1, [(10.0, 0.9)]).write(tmp_path)
    results = load_results(tmp_path, "demo")
    specs = {key: replace(run, workload=replace(run.workload, validation=0.1)) for key, run in results.specs.items()}
    assert "a held-out 10% of the training data" in format_setup(replace(results, specs=specs))
    (run_dir.path / "env.json").write_text('{"validation_data": "0123"}')
    caption = format_setup(replace(results, specs=specs))
    assert "the loader's validation split" in caption and "held-out" not in caption
