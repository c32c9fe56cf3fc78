"""The figures of a sweep put points at their values, in the table's units, and mark a clipped interval."""

from dataclasses import replace

import numpy as np
import pytest

from testbed.analysis.figures.paper.along_sweep import plot_sweep_speedups
from testbed.analysis.figures.sweeps.panels import ARROWHEADS
from testbed.analysis.figures.sweeps.sweep import plot_sweep
from testbed.analysis.report.sweep import list_panels
from testbed.analysis.report.sweep import plot_sweep as plot_report_sweep
from testbed.analysis.text.axis_labels import format_axis
from testbed.runner.reporting.stored_runs import compare_directory
from tests.support.result_factory import FakeRun

TIMES = {
    2: {"fedavg": (10, 10, 10), "ssgd": (20, 20, 20)},
    4: {"fedavg": (10, 10, 10), "ssgd": (20, 20, 200)},  # the horizon is 120 s
    8: {"fedavg": (200, 200, 200), "ssgd": (200, 200, 200)},
}


@pytest.fixture(scope="module")
def comparison(tmp_path_factory):
    directory = tmp_path_factory.mktemp("sweep")
    for workers, times in TIMES.items():
        for label in times:
            for seed, time in enumerate(times[label], 1):
                FakeRun(label, seed, [(5.0, 0.4), (time, 0.9)], experiment=f"workers={workers}").write(directory)
    return compare_directory(directory)


@pytest.mark.parametrize("plot", [plot_sweep, plot_sweep_speedups])
def test_points_are_at_their_ticks_and_a_clipped_end_has_an_arrowhead(comparison, plot):
    (axes,) = plot(comparison.sweep, [results for _, results in comparison.configs]).axes
    assert {float(x) for line in axes.lines for x in line.get_xdata()} == {0, 1, 2}
    assert all(len(line.get_xdata()) for line in axes.lines if not line.get_clip_on())  # or the layout collapses
    (arrowhead,) = (line for line in axes.lines if line.get_marker() is ARROWHEADS["high"])
    assert arrowhead.get_xydata().tolist() == [[1, pytest.approx(axes.get_ylim()[1])]]


def test_report_has_the_same_points_and_no_miss_hides_another(comparison):
    (chart,), note = plot_report_sweep(comparison.sweep, dict.fromkeys(TIMES[2], ("#000000", "solid")))
    traces = chart.figure.data
    assert set(np.concatenate([trace.x for trace in traces])) == {0, 1, 2}
    assert [list(trace.x) for trace in traces if trace.marker.symbol == "arrow-up"] == [[], [1]]
    first, second = (trace.marker.size[0] for trace in traces if trace.marker.symbol == "triangle-up-open")
    assert first < second and "ends in an arrow" in note


@pytest.mark.parametrize(
    ("values", "ticks", "position_of_last"),
    [
        (["1 Mbit/s", "1 Gbit/s", "5 Mbit/s"], ["1", "5", "1000"], 1),
        (["10", "100", "2"], ["2", "10", "100"], 0),
        (["100", "10", "2"], ["100", "10", "2"], 2),
        (["10", "none", "2"], ["10", "none", "2"], 2),
    ],
)
def test_lines_do_not_double_back_along_a_numeric_axis(comparison, values, ticks, position_of_last):
    summaries = [summary for _, summary in comparison.sweep.configs]  # only the last misses the target
    configs = tuple(({"bandwidth": value}, summary) for value, summary in zip(values, summaries, strict=True))
    sweep = replace(comparison.sweep, configs=configs)
    (axes,) = plot_sweep(sweep, [results for _, results in comparison.configs]).axes
    assert [label.get_text() for label in axes.get_xticklabels()] == ticks
    misses = [line for line in axes.lines if line.get_marker() == "^" and line.get_markerfacecolor() == "none"]
    assert {x for line in misses for x in line.get_xdata()} == {position_of_last}
    (panel,) = list_panels(sweep)
    assert panel.ticks == ticks
    assert np.isinf(panel.series["fedavg"][:, 0]).nonzero()[0].tolist() == [position_of_last]


@pytest.mark.parametrize(
    ("axis", "values", "label", "ticks"),
    [
        ("bandwidth", ["0.5 Mbit/s", "50 Mbit/s"], "Bandwidth (Mbit/s)", ["0.5", "50"]),
        ("bandwidth", ["1 Gbit/s", "500kbit/s"], "Bandwidth (kbit/s)", ["1e+06", "500"]),
        ("rtt", ["0.1 s", "2 s"], "RTT (s)", ["0.1", "2"]),
        ("rtt", ["0 ms", "1e3 ms"], "RTT (ms)", ["0", "1000"]),
    ],
)
def test_axis_has_the_unit_of_the_file(axis, values, label, ticks):
    assert format_axis(axis, values) == (label, ticks)
