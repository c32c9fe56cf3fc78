"""Tests for user-supplied names and titles with non-Latin scripts or special characters."""

from dataclasses import replace
from pathlib import Path

import pytest
from matplotlib.figure import Figure
from matplotlib.text import Text

from testbed.analysis.comparison import summarise_sweep
from testbed.analysis.figures.comparison import plot_time_to_accuracy
from testbed.analysis.figures.drawing.fonts import sanitise_figure
from testbed.analysis.figures.sweeps.sweep import plot_sweep, plot_sweep_screen
from testbed.network.model import Site
from testbed.record import load_results
from testbed.runner.loading import read_experiment
from testbed.spec.importers.backbones.measurements import load_measurements
from testbed.spec.importers.traces.step_trace import read_step_trace
from testbed.spec.parsing.diagnostics import SpecError
from tests.support.result_factory import FakeRun, build_star

VALUES = ("a$_$b", "$5 to $9", r"$\mathdefault{_}$")
EXPERIMENT = """
name: "NAME"
network: {preset: star, workers: 2, links: {bandwidth: 12 Mbit/s, rtt: 40 ms}}
workload: {data: digits, model: softmax, batch_size: 32, lr: 0.1}
compute: {step: 20 ms}
algorithms: [{use: fedavg, label: "NAME"}]
horizon: {time: 4 s, evaluate_every: 1 s, target: 80%}
"""


def render_texts(figure: Figure) -> str:
    figure.draw_without_rendering()
    return " ".join(text.get_text() for text in figure.findobj(Text))


@pytest.mark.exhaustive
def test_dollar_signs_are_not_parsed_as_formulas(tmp_path: Path) -> None:
    star = build_star()
    FakeRun("fedavg", 1, [(10.0, 0.9)], [(1.0, 1000)]).write(
        tmp_path, replace(star, sites=(*star.sites, Site("$_$", ())))
    )
    results = load_results(tmp_path, "demo")
    assert r"\$_\$" in render_texts(plot_time_to_accuracy(results))
    summary = summarise_sweep("x", [({"$^$": value, "panel": "$_$"}, results) for value in VALUES])
    for draw in (plot_sweep_screen, plot_sweep):
        texts = render_texts(draw(summary, results))
        assert all(value.replace("$", r"\$") in texts for value in (*VALUES, "$^$"))


def test_logarithmic_tick_labels_remain_formulas() -> None:
    figure, labels = Figure(), [r"$\mathdefault{10^{-2}}$", r"$\mathdefault{2\times10^{1}}$"]
    figure.subplots().set_xticks([0, 1], labels)
    sanitise_figure(figure)
    assert [label.get_text() for label in figure.axes[0].get_xticklabels()] == labels


@pytest.mark.parametrize("name", ["Zürich", "東京-2", "दिल्ली"])
def test_names_and_labels_accept_any_script(name: str, tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT.replace("NAME", name))
    run = read_experiment(tmp_path / "x.yaml").runs[0]
    assert (run.experiment, run.algorithm.label) == (name, name)


@pytest.mark.parametrize("name", ["ü/x", ".ü", "ü" * 65, "\U00020000" * 64])
def test_rejects_invalid_directory_names(name: str, tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT.replace("NAME", name))
    with pytest.raises(SpecError, match="invalid experiment name"):
        read_experiment(tmp_path / "x.yaml")


@pytest.mark.parametrize("title", ["Report,,\n,,\n", "2024 survey\nDate:,2024-05-01\n", "RTT in ms\n", '"May, June"\n'])
@pytest.mark.parametrize("table", ["From,To,RTT (ms)\nparis,lima,180\n", "rtt_ms,paris,lima\nparis,,180\nlima,180,\n"])
def test_titles_above_a_matrix_are_skipped(title: str, table: str, tmp_path: Path) -> None:
    (tmp_path / "m.csv").write_text(title + table)
    (link,) = load_measurements(tmp_path / "m.csv").links
    assert (link.a, link.b, link.forward.delay) == ("paris", "lima", 0.09)


def test_step_trace_skips_title_but_not_data_above_header(tmp_path: Path) -> None:
    file = tmp_path / "steps.csv"
    file.write_text("Laptop\nseconds\n1\n3\n")
    assert read_step_trace(file) == (0.5, 1.5)
    file.write_text("2 s\nseconds\n1\n3\n")
    with pytest.raises(SpecError):
        read_step_trace(file)
