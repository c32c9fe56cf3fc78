"""Tests that every output shows stalled runs and outages."""

import html
import json
import math

import pytest
from matplotlib.figure import Figure

import testbed as tb
from testbed.analysis.comparison import Comparison, summarise_sweep
from testbed.analysis.figures.comparison import _set_log_ticks, plot_time_to_accuracy
from testbed.analysis.figures.outages import plot_update_shares
from testbed.analysis.figures.timeline import timeline
from testbed.analysis.report.build import write_report
from testbed.analysis.report.failures import plot_schedule
from testbed.analysis.text.sweep import format_sweep_headline
from testbed.record.run_dir import RunDir
from testbed.spec.run import Failure
from testbed.terminal.answer import format_sweep_answer
from testbed.terminal.console import render_blocks
from testbed.tools.dashboard.chart import assign_line_styles, plot_curves
from testbed.tools.dashboard.summary import load_summary
from testbed.tools.trace.timeline import write_trace
from testbed.tools.trackers.tracked_run import build_tracked_runs
from tests.support.failure_runs import END, RoundLog

pytestmark = pytest.mark.exhaustive

STALL = "stalled at 12 s waiting for w2"
ERROR = f'SSGD: {STALL}; to continue without lost workers, add "quorum: 1" to the algorithm\'s entry'


@pytest.fixture(scope="module")
def results(tmp_path_factory):
    """SSGD stalls at 60% when w2 crashes at 12 s. FedAvg continues and reaches 80% at 16 s."""
    root, crash = tmp_path_factory.mktemp("results"), Failure("w2", 12.0)
    stalled = RoundLog(crash, label="ssgd", counted=False).add_rounds(12).block(("w0", "w1"))
    stalled.note(END, "ps", "stalled", "w2", 12.0).write(root)
    RoundLog(crash).add_rounds(12).add_rounds(8, ("w0", "w1")).span("w0", "recv", 0.0, 0.1, "ps").write(root)
    return tb.load(root / "demo")


def test_stalled_run_is_done_and_misses_the_target(results):
    runs, summary = results.runs.set_index("algorithm"), results.summary.set_index("algorithm")
    assert runs[["state", "stalled"]].to_numpy().tolist() == [["done", ""], ["done", STALL]]
    row = summary.loc["ssgd", ["runs", "reached", "time", "stalled", "stalled_at", "waiting_for", "recovery"]]
    assert row.tolist() == [1, 0, math.inf, 1, 12.0, "w2", math.inf]
    assert results.outages["recovery"].tolist() == [1.0, math.inf]
    assert results.contributions["accepted"].tolist()[:3] == [20, 20, 12]
    assert f"SSGD {STALL}." in results.answer
    assert f"{ERROR}." in str(results)


def test_exports_name_the_stall(results):
    assert set(Comparison(results.records).frame.query("algorithm == 'ssgd'")["stall"]) == {STALL}
    fedavg, ssgd = build_tracked_runs("demo", {}, results.records, results.folder / "none.png")
    assert (ssgd.parameters["stalled"], ssgd.results["stalled_at"]) == (STALL, 12.0)
    assert "stalled" not in fedavg.parameters


def test_sweep_names_the_stall_and_its_configuration(results):
    sweep = summarise_sweep(
        "demo", [({"churn": "low"}, RoundLog().add_rounds(20).build()), ({"churn": "high"}, results.records)]
    )
    assert sweep.to_frame()["stalled"].tolist() == [0, 0, 1]
    assert "1 of 3 runs stalled (SSGD)." in format_sweep_headline(sweep)
    assert f"With churn=high: {ERROR}." in render_blocks(format_sweep_answer(sweep))


def test_runs_without_failures_have_no_additional_columns():
    records = RoundLog().add_rounds(20).build()
    assert "stalled" not in [*summarise_sweep("demo", [({}, records)]).to_frame(), *Comparison(records).frame]
    assert plot_update_shares(records) is None


def test_curve_ends_at_the_stall_and_is_marked(results):
    _, axes, bars = plot_time_to_accuracy(results.records).axes
    curves = [line for line in axes.lines if line.get_drawstyle() == "steps-post"]
    assert [line.get_xdata()[-1] for line in curves] == [END, 12.0]
    assert [line.get_xydata().tolist() for line in axes.lines if line.get_marker() == "X"] == [[[12.0, 0.6]]]
    assert {"w2 down", "stalled at 12 s"} <= {text.get_text() for text in (*axes.texts, *bars.texts)}


def test_late_join_is_not_plotted_as_a_crash():
    records = RoundLog(Failure("w1", 0.0, 2.0), Failure("w2", 12.0)).add_rounds(12).build()
    bars = {bar.name: list(bar.y) for bar in plot_schedule(records).figure.data}
    assert bars == {"crash": ["w2"], "not yet joined": ["w1"]}


def test_narrow_logarithmic_axis_has_plain_labels():
    axes = Figure().subplots()
    axes.set(xscale="log", xlim=(0.06, 0.7))
    _set_log_ticks(axes)
    labels = [label for label in axes.get_xticklabels(which="both") if 0.06 < label.get_position()[0] < 0.7]
    assert [label.get_text() for label in labels if label.get_text()] == ["0.1", "0.2", "0.5"]


def test_dashboard_shows_the_stall(results):
    data = load_summary(results.folder, (), "")
    assert data.warnings[0] == ERROR
    styles, summary = assign_line_styles(data.specs), data.summary
    chart = plot_curves("", [(styles[curve.label], curve) for curve in data.curves], summary.metric, [0.8], END)
    assert [[x for x, _ in line.stalls] for line in chart.lines] == [[], [60.0]]
    assert (chart.downtime, chart.downtime_label) == (
        "M0 1000L0 1000L600 1000L600 940L1000 940L1000 1000L1000 1000Z",
        "w2 down",
    )


def test_trace_has_the_outage(results, tmp_path):
    write_trace(RunDir(results.folder / "ssgd" / "seed=1"), tmp_path / "trace.json")
    events = json.loads((tmp_path / "trace.json").read_text())["traceEvents"]
    assert [(event["name"], event["ts"], event["dur"]) for event in events if event.get("cat") == "outage"] == [
        ("crash", 12e6, 8e6)
    ]
    assert [event["name"] for event in events if event.get("cat") == "membership"] == ["ps: stalled w2"]


def test_report_and_paper_figures_show_the_outage(results, tmp_path):
    page = write_report(results.records, tmp_path / "report.html").read_text()
    assert f"<b>Error:</b> {ERROR}.</p>" in html.unescape(page)
    assert page.count('<path class="down"') == 2
    assert 'id="outages"' in page
    assert 'id="shares"' in page
    (axes,) = timeline(results.records, "ssgd").axes
    (bars,) = (item for item in axes.collections if item.get_label() == "w2 down")
    assert axes.get_xlim()[0] < bars.get_paths()[0].get_extents().x0 == 12.0
    heights = [bar.get_height() for bar in plot_update_shares(results.records).axes[0].patches]
    assert heights == pytest.approx([20 / 52, 20 / 52, 12 / 52])
