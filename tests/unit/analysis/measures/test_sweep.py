"""Tests for sweep expansion, run time forecasts and sweep summaries."""

import math
from dataclasses import replace
from itertools import combinations, product
from pathlib import Path

import pandas as pd
import pytest
from matplotlib.backends.backend_agg import FigureCanvasAgg
from matplotlib.figure import Figure

import testbed
from testbed.analysis.exports import escape_formulas
from testbed.analysis.figures.drawing.paper_layout import COLUMN_WIDTH, PAGE_WIDTH
from testbed.analysis.figures.sweeps.winners import draw_winners, get_grid_height
from testbed.analysis.measures.algorithm_summary import AlgorithmSummary, Estimate
from testbed.analysis.measures.summary import Summary
from testbed.analysis.sweep import SweepSummary
from testbed.analysis.text.formatting import unescape_formula
from testbed.analysis.text.sweep import describe_lead, format_fastest, format_sweep_headline, format_sweep_rows
from testbed.engines.estimates import runtime_estimate
from testbed.engines.estimates.runtime_estimate import RuntimePredictor, estimate_runtime
from testbed.record.progress import Progress
from testbed.runner.forecast import EtaEstimator, format_timeout_warning
from testbed.runner.loading import read_experiment
from testbed.runner.reporting.comparison import log_progress
from testbed.spec.loader.sweep import Sweep
from testbed.spec.metric import ACCURACY
from testbed.spec.run import RunSpec
from testbed.terminal.console import render_plain
from testbed.terminal.sweep_table import build_sweep_table, fit_sweep_tables
from testbed.tools.studies.rank_agreement import Agreement, compute_agreement
from tests.support.cli import run_cli
from tests.support.cli_cases import EXPERIMENT

MATRIX = "matrix: {network.links.bandwidth: [5 Mbit/s, 50 Mbit/s], workload.lr: [0.1, 0.2, 0.3]}\n"


@pytest.fixture
def sweep(tmp_path: Path) -> Sweep:
    (tmp_path / "x.yaml").write_text(EXPERIMENT + MATRIX)
    return read_experiment(tmp_path / "x.yaml", "sim")


def test_expands_each_combination(sweep: Sweep) -> None:
    assert sweep.name == "x-sim"
    assert len(sweep.runs) == 2 * 3 * 2 * 3  # rates, learning rates, algorithms, seeds
    assert len({(run.title, run.seed) for run in sweep.runs}) == len(sweep.runs)
    last = sweep.runs[-1]
    assert last.experiment == "x-sim/bandwidth=50-Mbit-s,lr=0.3"
    assert (last.workload.lr, last.network.links[0].forward.rate) == (0.3, 50e6)


def test_validates_all_combinations_before_running(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT + MATRIX.replace("50 Mbit/s", "50 ms"))
    process = run_cli(tmp_path, "run", "x.yaml", "--engine", "sim")
    assert (process.returncode, process.stdout) == (2, "")
    assert process.stderr.startswith("x.yaml:8: network.links.bandwidth: ")
    assert not (tmp_path / "results").exists()


def test_forecast_adapts_to_finished_runs(sweep: Sweep) -> None:
    ssgd, fedavg = (next(run for run in sweep.runs if run.algorithm.name == name) for name in ("ssgd", "fedavg"))
    forecast = RuntimePredictor()
    assert forecast.predict(ssgd) == estimate_runtime(ssgd)
    forecast.update(ssgd, 3 * estimate_runtime(ssgd))
    assert forecast.predict(ssgd) == pytest.approx(3 * estimate_runtime(ssgd))
    assert forecast.predict(fedavg) == pytest.approx(3 * estimate_runtime(fedavg))  # falls back to the SSGD correction
    forecast.update(fedavg, 5 * estimate_runtime(fedavg))
    assert forecast.predict(fedavg) == pytest.approx(5 * estimate_runtime(fedavg))
    longer = replace(ssgd, horizon=replace(ssgd.horizon, time=100 * ssgd.horizon.time))
    assert forecast.predict(longer) > forecast.predict(ssgd)


def test_forecast_expects_early_stops_and_slow_convolutions(sweep: Sweep) -> None:
    run = sweep.runs[0]
    early = replace(run, horizon=replace(run.horizon, until_target=True))
    assert estimate_runtime(early) < estimate_runtime(run)
    # On MNIST, these models have about as many parameters, but LeNet applies its filters at every position.
    dense, convolutional = (
        estimate_runtime(replace(run, engine="sim", workload=replace(run.workload, data="mnist", model=model)))
        - runtime_estimate.STARTUP_TIME
        for model in ("mlp", "lenet")
    )
    assert convolutional > 3 * dense


@pytest.mark.slow
def test_forecast_of_a_custom_convolution_is_near_that_of_the_built_in_model(sweep: Sweep, tmp_path: Path) -> None:
    source = "from testbed.workload.models.registry import build_model\n"
    (tmp_path / "net.py").write_text(source + "def build(data): return build_model('resnet20', data)\n")
    run = sweep.runs[0]
    built_in, custom = (
        estimate_runtime(replace(run, engine="sim", workload=replace(run.workload, data="cifar10", model=model)))
        - runtime_estimate.STARTUP_TIME
        for model in ("resnet20", f"{tmp_path}/net.py:build")
    )
    assert built_in / 3 < custom < 3 * built_in


def test_remaining_time_accounts_for_active_runs(sweep: Sweep) -> None:
    runs = sweep.runs[:3]
    forecast = RuntimePredictor()
    countdown = EtaEstimator(runs, forecast, jobs=1)
    report = countdown.wrap(lambda progress: None)
    assert countdown.estimate_remaining() is None
    report(Progress(runs[0].title, runs[0].seed, "done", machine_seconds=10.0))
    estimates = [forecast.predict(run) for run in runs[1:]]
    assert countdown.estimate_remaining() == pytest.approx(sum(estimates))
    report(Progress(runs[1].title, runs[1].seed, "training", machine_seconds=4.0))
    assert countdown.estimate_remaining() == pytest.approx(sum(estimates) - 4.0)


def test_remaining_time_needs_two_estimates_per_run(sweep: Sweep, monkeypatch: pytest.MonkeyPatch) -> None:
    estimated: list[RunSpec] = []
    for module in ("testbed.runner.forecast", "testbed.engines.estimates.runtime_estimate"):
        monkeypatch.setattr(f"{module}.estimate_runtime", lambda run: estimated.append(run) or 1.0)
    countdown = EtaEstimator(sweep.runs, RuntimePredictor(), jobs=1)
    report = countdown.wrap(lambda progress: None)
    for run in sweep.runs:
        report(Progress(run.title, run.seed, "done", machine_seconds=10.0))
        countdown.estimate_remaining()
    assert len(estimated) == 2 * len(sweep.runs)  # once at the start and once on completion


def make_summary(**times: float) -> Summary:
    """Build a summary with one run per algorithm and the given times to target."""
    results = [
        AlgorithmSummary(label, 1, 1, Estimate(t, t, t), {1: t}, None, None, None, None, None, None, None, None)
        for label, t in sorted(times.items(), key=lambda item: item[1])
    ]
    return Summary("x", ACCURACY, 0.8, 100.0, 1.0, "", tuple(results), (), (), len(results))


def test_table_says_when_a_median_hides_a_missed_seed() -> None:
    summary = make_summary(a=5.0, b=8.0)
    first, second = summary.algorithms
    times = {1: 7.0, 2: 8.0, 3: math.inf}
    second = AlgorithmSummary("b", 3, 2, Estimate(8.0, 7.0, math.inf), times, *[None] * 8)
    parts = (({"rate": "1"}, summary), ({"rate": "2"}, replace(summary, algorithms=(first, second))))
    rows = format_sweep_rows(SweepSummary("x", parts))
    assert [row[:3] for row in rows[1:]] == [["1", "5 s", "8 s"], ["2", "5 s", "8 s (2 of 3 seeds)"]]


def test_reports_winner_counts() -> None:
    parts = [
        ({"rate": "1"}, make_summary(a=10.0, b=40.0)),
        ({"rate": "2"}, make_summary(a=30.0, b=20.0)),
        ({"rate": "3"}, make_summary(a=5.0, b=math.inf)),
        ({"rate": "4"}, make_summary(a=math.inf, b=math.inf)),
        ({"rate": "5"}, make_summary(a=10.0, b=10.9)),  # within the 1 s evaluation interval
    ]
    matrix = SweepSummary("x", tuple(parts))
    wins = "a reaches 80% first in 2 of 5 configurations, b in 1; "
    wins += "in 1 more, the fastest algorithms are too close to call; in 1 more, no algorithm reaches it."
    assert format_sweep_headline(matrix) == f"{wins} With one seed, the leads are uncertain."
    single = "a reaches 80% first, in 10 s. b takes 40 s, 4.0x as long. With one seed, the lead is uncertain."
    assert format_sweep_headline(SweepSummary("x", tuple(parts[:1]))) == single
    frame = matrix.to_frame().set_index(["rate", "algorithm"])
    assert frame["faster"]["1", "a"] == 4.0
    assert frame["faster"]["2", "a"] == pytest.approx(2 / 3)
    assert math.isnan(frame["faster"]["3", "a"])  # undefined for a censored rival


CLOSE = {"a": 10.0, "b": 10.9}
EQUAL = {"a": 10.0, "b": 10.0}
MISSED = {"a": math.inf, "b": math.inf}


@pytest.mark.parametrize(
    ("configs", "verdict"),
    [
        ([CLOSE] * 2, "The fastest algorithms are too close to call in both configurations."),
        ([CLOSE] * 3, "The fastest algorithms are too close to call in all 3 configurations."),
        ([EQUAL] * 2, "The fastest algorithms tie in both configurations."),
        ([MISSED] * 2, "No algorithm reaches 80% in either configuration."),
        ([MISSED] * 3, "No algorithm reaches 80% in any of the 3 configurations."),
        (
            [MISSED, CLOSE],
            "The fastest algorithms are too close to call in 1 of 2 configurations; "
            "in 1 more, no algorithm reaches 80%.",
        ),
    ],
)
def test_sweep_without_a_winner_says_why(configs: list[dict[str, float]], verdict: str) -> None:
    parts = tuple(({"rate": str(index)}, make_summary(**times)) for index, times in enumerate(configs))
    assert format_sweep_headline(SweepSummary("x", parts)).startswith(verdict)


def test_describes_winners_and_ties() -> None:
    """The evaluation interval is 1 s, so algorithms within 1 s of the fastest are tied."""
    fillers = {f"x{index}": 50.0 + 5 * index for index in range(9)}
    single, close, censored = (
        make_summary(a=10.0, b=40.0, **fillers),
        make_summary(a=10.0, b=10.5, c=10.9, d=10.9, **fillers),
        make_summary(**dict.fromkeys(fillers, math.inf)),
    )
    assert [format_fastest(item) for item in (single, close, censored)] == ["a", "a", "-"]
    assert describe_lead(single) == "4x ahead of b"
    assert describe_lead(close) == "or b, c and 1 more"
    assert describe_lead(censored) == "80% not reached"
    assert [describe_lead(item, 10) for item in (single, close, censored)] == ["4x ahead", "or 3 more", ""]
    assert describe_lead(close, 15) == "or b and 2 more"
    partial = replace(single.algorithms[1], num_seeds=3, time=Estimate(math.inf, 40.0, math.inf))  # one of three seeds
    assert describe_lead(replace(single, algorithms=(single.algorithms[0], partial))) == "others rarely reach it"
    assert SweepSummary("x", (({"rate": "1"}, single),)).winners_only
    assert not SweepSummary("x", (({"rate": "1"}, make_summary(a=10.0, b=40.0)),)).winners_only
    others = ({"rate": "1"}, make_summary(a=10.0, b=40.0)), ({"rate": "2"}, make_summary(a=10.0, c=40.0))
    assert SweepSummary("x", others).winners_only  # no combination has all algorithms
    assert not SweepSummary(
        "x", (*others, ({"rate": "3"}, make_summary(a=10.0, b=40.0, c=40.0)))
    ).winners_only  # missing runs


@pytest.mark.parametrize("width", [COLUMN_WIDTH, PAGE_WIDTH])
def test_winner_grid_labels_do_not_overlap(width: float) -> None:
    times = {f"long_name_of_algorithm_{letter}": 20.0 for letter in "abcdefghijkl"}
    sizes = {"network": ["a slow and distant network", "two"], "batch": ["8", "16", "32"], "rate": ["0.1", "0.2"]}
    cells = [dict(zip(sizes, values, strict=True)) for values in product(*sizes.values())]
    matrix = SweepSummary("x", tuple((values, make_summary(**times)) for values in cells))
    figure = Figure(figsize=(width, get_grid_height(matrix)), layout="constrained")
    FigureCanvasAgg(figure)
    draw_winners(figure, matrix)
    figure.draw_without_rendering()
    (axes,) = figure.axes
    texts = [*axes.texts, *axes.get_xticklabels(), *axes.get_yticklabels()]
    boxes = [text.get_window_extent() for text in texts if text.get_text()]
    assert len(boxes) >= 12 + 6 + 2  # combinations, rows, columns
    assert not [item for item, other in combinations(boxes, 2) if item.overlaps(other)]


def test_censored_time_shows_actual_limit() -> None:
    """Runs with a sample limit can end long before the horizon."""
    summary = make_summary(a=10.0, b=math.inf)
    summary = replace(summary, algorithms=tuple(replace(item, limit=40.0) for item in summary.algorithms))
    text = render_plain(build_sweep_table(SweepSummary("x", (({"rate": "1"}, summary),))))
    assert "> 40 s" in text and "> 100 s" not in text


def test_wide_table_has_a_row_per_algorithm() -> None:
    times = {f"algorithm-{index}": 10.0 * index for index in range(1, 9)}
    sweep = SweepSummary("x", tuple(({"rate": rate}, make_summary(**times)) for rate in ("slow", "fast")))
    assert len(fit_sweep_tables(sweep, 200)) == 1
    winners, table = map(render_plain, fit_sweep_tables(sweep, 80))
    assert "algorithm-1" in winners and "algorithm-2" not in winners
    rows = [line.split() for line in table.splitlines()]
    assert rows[0] == ["rate", "slow", "fast"] and rows[-1] == ["algorithm-8", "80", "s", "80", "s"]


def test_rank_agreement_counts_significant_pairs() -> None:
    """All three pairs are significant at rate 1, but only two at rate 2, where b and c are 0.5 s apart."""
    reference = [
        ({"rate": "1"}, make_summary(a=10.0, b=40.0, c=60.0)),
        ({"rate": "2"}, make_summary(a=10.0, b=40.0, c=40.5)),
    ]
    model = [
        ({"rate": "1"}, make_summary(a=30.0, b=20.0, c=50.0)),
        ({"rate": "2"}, make_summary(a=8.0, b=41.0, c=40.0)),
    ]
    result = compute_agreement(SweepSummary("x", tuple(reference)), SweepSummary("x-sim", tuple(model)))
    assert result == Agreement(num_winners=2, same_winner=1, num_pairs=5, same_order=4)


@pytest.mark.exhaustive
def test_axis_names_may_collide_with_columns(tmp_path: Path) -> None:
    """Axes named `lr` and `time` keep their values through running, plotting and loading."""
    matrix = "matrix: {workload.lr: [0.05, 0.1], horizon.time: [5 s, 10 s]}\n"
    (tmp_path / "x.yaml").write_text(EXPERIMENT.replace("seeds: 1..3", "seeds: [1]") + matrix)
    process = run_cli(tmp_path, "run", "x.yaml", "--engine", "sim")
    assert process.returncode == 0, process.stderr
    loaded = testbed.load(tmp_path / "results" / "x-sim")
    assert loaded.metrics["time_matrix"].unique().tolist() == ["5 s", "10 s"]
    assert loaded.summary.groupby(["lr_matrix", "time_matrix"]).size().tolist() == [2, 2, 2, 2]
    assert loaded.summary["lr"].tolist() == [float(lr) for lr in loaded.summary["lr_matrix"]]


def test_warns_about_likely_timeout(sweep: Sweep) -> None:
    forecast = RuntimePredictor()
    for run in sweep.runs:
        forecast.update(run, 7000)
    assert format_timeout_warning(sweep.runs[:1], forecast, 7001) == ""
    assert format_timeout_warning(sweep.runs[:1], forecast, 3600) == (
        "the run may take up to 1 h 57 min but will time out after 60 min; use --timeout 14400"
    )


def test_escapes_spreadsheet_formulas() -> None:
    names = ["=1+1", "@a", "+x", "-5 ms", "-5", "+1e3", "'=a", "a=b", "'a"]
    cells = list(escape_formulas(pd.DataFrame({"rate": names, "runs": range(9)}))["rate"])
    assert cells == ["'=1+1", "'@a", "'+x", "'-5 ms", "-5", "+1e3", "''=a", "a=b", "'a"]
    assert [unescape_formula(cell) for cell in cells] == names


def test_replaces_newlines_in_axis_labels(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT + 'matrix: {workload.lr: {"a\\nb": 0.1, c: 0.2}}\n')
    assert [part.values for part in read_experiment(tmp_path / "x.yaml").configs] == [
        {"lr": "a b"},
        {"lr": "c"},
    ]


def test_logs_comparison_progress(caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("testbed.runner.reporting.comparison.LOG_INTERVAL", -1.0)
    with caplog.at_level("INFO"):
        assert "".join(log_progress("abc", "read")) == "abc"
    assert caplog.messages == [f"{count} of 3 combinations read so far" for count in range(3)]
