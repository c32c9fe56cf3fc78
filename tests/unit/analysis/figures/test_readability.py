"""Tests that the symbols, labels and axes of figures agree with the numbers."""

from dataclasses import replace
from pathlib import Path

import pandas as pd
import pytest
from matplotlib.figure import Figure

from docs.generators.claims_figure import plot_claim
from testbed.analysis.comparison import Comparison, summarise_sweep
from testbed.analysis.figures.comparison import plot_time_to_accuracy
from testbed.analysis.figures.drawing.layout import finalise_layout
from testbed.analysis.figures.drawing.metric_axis import get_score_limits
from testbed.analysis.figures.drawing.paper_layout import OPTIONAL_GID, create_figure
from testbed.analysis.figures.drawing.styles import BUILTIN_COLOURS, assign_styles
from testbed.analysis.figures.paper.speedups import plot_speedups
from testbed.analysis.figures.sweeps.sweep_curves import plot_sweep_curves
from testbed.analysis.figures.sweeps.winners import draw_winners
from testbed.analysis.measures.replicas import ScoreOutcome
from testbed.analysis.report import bars as report_bars
from testbed.analysis.text.caption import format_setup_line
from testbed.analysis.text.scores import describe_held_winner, describe_winner_score
from testbed.record import load_results
from testbed.spec.horizon import WORKERS
from testbed.spec.metric import ACCURACY
from testbed.terminal.comparison_table import build_comparison_table
from testbed.terminal.console import render_plain
from testbed.tools.studies.claim_schema import Claim
from tests.support.result_factory import FakeRun


@pytest.fixture(scope="module")
def comparison(tmp_path_factory: pytest.TempPathFactory) -> Comparison:
    """The medians are 22 and 60 s. SSGD misses the horizon of 120 s in one seed, so its mean never crosses."""
    directory = tmp_path_factory.mktemp("results")
    for label, times in {"fedavg": (20.0, 22.0, 40.0), "ssgd": (50.0, 60.0, 500.0), "local": (500.0,) * 3}.items():
        for seed, time in enumerate(times, 1):
            FakeRun(label, seed, [(1.0, 0.5), (time, 0.82)]).write(directory)
    return Comparison(load_results(directory, "demo"))


def test_curves_markers_bars_and_values_agree(comparison: Comparison) -> None:
    _, curves, bars = plot_time_to_accuracy(comparison).axes
    lines = [line.get_xydata() for line in curves.lines if line.get_drawstyle() == "steps-post"]
    assert [xy[xy[:, 1] >= 0.8][0, 0] for xy in lines if xy[:, 1].max() >= 0.8] == [22, 60]
    markers = [line.get_xydata().tolist() for line in curves.lines if line.get_marker() != "None"]
    assert sorted(markers) == [[[22, 0.8]], [[60, 0.8]]]
    assert [bar.get_width() for bar in bars.patches] == [22, 60]
    texts = {text.get_text(): text for text in bars.texts}
    (missed,) = (line for line in bars.lines if line.get_marker() == ">")
    assert texts["60 s"].xy[0] == 60
    assert missed.get_window_extent().y0 > texts["60 s"].get_window_extent().y1
    assert "Local" in texts and [text.get_text() for text in curves.texts] == ["target 80%"]


def test_curve_that_starts_above_the_target(tmp_path: Path) -> None:
    FakeRun("a", 1, [(30.0, 0.82), (60.0, 0.84)]).write(tmp_path)
    figure = plot_time_to_accuracy(load_results(tmp_path, "demo"))
    assert 0.78 < figure.axes[1].get_ylim()[0] < 0.8
    assert "a meets the target at its first evaluation" in figure.caption


def test_axis_includes_the_score_at_an_outage() -> None:
    steps = pd.DataFrame({"algorithm": "a", "seed": 1, "time": range(5), "score": [0.1, 0.3, 0.7, 0.8, 0.85]})
    assert get_score_limits(steps, ACCURACY, 0.8)[0] == pytest.approx(0.6)
    assert 0.1 < get_score_limits(steps, ACCURACY, 0.8, outage=1.5)[0] < 0.3


def test_winner_whose_workers_miss_the_target(comparison: Comparison) -> None:
    def describe(final: float) -> str:
        row = replace(comparison.summary.ranked[0], scores={WORKERS: ScoreOutcome(time=30.0, final=final)})
        return describe_winner_score(replace(comparison.summary, algorithms=(row,)))

    assert describe(0.76) == "FedAvg is scored by the average of its workers' models; individually, they end at 76.0%"
    assert describe(0.81) == ""


@pytest.mark.parametrize(
    ("averaged", "held", "has_server", "text"),
    [
        (0.82, 0.76, False, "this average ends better than FedAvg's individual models"),
        (0.82, 0.76, True, "this average ends better than the model on FedAvg's server"),
        (0.82, 0.81, False, ""),
        (0.70, 0.76, False, ""),
    ],
)
def test_footnote_compares_the_average_with_held_models_below_the_target(comparison, averaged, held, has_server, text):
    winner = comparison.summary.ranked[0]
    outcome = ScoreOutcome(time=30.0, final=held, has_server=has_server)
    row = replace(winner, final=replace(winner.final, value=averaged), scores={WORKERS: outcome})
    assert describe_held_winner(replace(comparison.summary, algorithms=(row,))) == text


def test_unbounded_interval_ends_in_an_arrow(comparison: Comparison) -> None:
    claim = Claim.model_construct(algorithm="fedavg", faster_than={"ssgd": (2.0, 3.0)})
    for figure in (plot_speedups(comparison), plot_claim(claim, {"star": comparison.summary})):
        (axes,) = figure.axes
        assert [line.get_xdata()[0] for line in axes.lines if line.get_marker() == ">"] == [axes.get_xlim()[1]]
    chart = report_bars.plot_speedups(comparison.results, comparison.summary).figure
    assert "triangle-right" in [trace.marker.symbol for trace in chart.data if trace.type == "scatter"]
    lines = render_plain(build_comparison_table(comparison.summary), width=80).splitlines()
    assert all(line.count("[") == line.count("]") for line in lines)


def test_builtin_algorithm_has_one_marker() -> None:
    together = assign_styles(["a_custom_one", *BUILTIN_COLOURS])
    assert all(assign_styles([label])[label].marker == together[label].marker for label in BUILTIN_COLOURS)
    assert len({style.marker for style in assign_styles(["a", "adpsgd", "fedavg", "ssgd", "z"]).values()}) == 5


def test_sweep_figures_show_times_and_label_every_panel(comparison: Comparison) -> None:
    slow = Comparison(comparison.results.of_run("ssgd", 1))
    configs = [({"controller": "a"}, comparison), ({"controller": "b"}, slow)]
    sweep = summarise_sweep("x", configs)
    grid = Figure()
    draw_winners(grid, sweep.with_display_names())
    assert {"FedAvg: 22 s", "SSGD: 50 s"} <= {text.get_text() for text in grid.axes[0].texts}
    short, long = (bar.get_width() for bar in grid.axes[0].patches if bar.get_fill())
    assert short / long == pytest.approx(22 / 50)
    curves = plot_sweep_curves(sweep, configs)
    assert curves.subfigs[1].get_supylabel() == "Test accuracy"
    assert all(axes.get_xticklabels() and axes.get_yticklabels() for axes in curves.axes)


def test_colliding_optional_labels_are_omitted(comparison: Comparison) -> None:
    figure = create_figure(comparison, "Title", 1.0)
    axes = figure.subplots()
    for x, text in ((0.5, "2.62"), (0.52, "1.72"), (0.8, "3.81")):
        axes.text(x, 0.5, text, gid=OPTIONAL_GID)
    finalise_layout(figure)
    assert [text.get_text() for text in axes.texts] == ["2.62", "3.81"]


def test_setup_line(comparison: Comparison) -> None:
    assert format_setup_line([comparison.results]) == "mlp on mnist (iid); 2 workers, star; 3 seeds, emulated"
