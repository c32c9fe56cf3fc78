"""Tests for the speedups and times along a sweep, in tables and figures."""

from dataclasses import replace
from functools import cache
from pathlib import Path

import numpy as np
import pytest
import yaml
from rich.console import Console

import testbed as tb
from testbed.analysis.quantities import MISSING
from testbed.analysis.speed_tables import (
    describe_missing_baseline,
    describe_unusable_baseline,
    tabulate_speedups,
    tabulate_times,
)
from testbed.analysis.sweep import SweepSummary
from testbed.runner.reporting.comparison import DirectoryComparison, with_baseline
from testbed.runner.reporting.stored_runs import compare_directory
from testbed.scripting.plots import Plots
from testbed.terminal.sweep_table import fit_sweep_tables
from tests.support.cli import call_without_report, print_comparison, run_cli
from tests.support.result_factory import FakeRun

TIMES = {
    "a": {"fedavg": 40.0, "nbsync": 10.0, "ssgd": 80.0, "centralised": 5.0, "local": None},
    "b": {"fedavg": None, "nbsync": 30.0, "ssgd": None, "centralised": 6.0, "local": None},
    "c": {"fedavg": 60.0, "nbsync": 20.0, "ssgd": None, "local": None},
}
"""The time to target by configuration, or None if it is missed within the horizon of 120 s."""
FILE = """
network: {preset: star, workers: 2, links: {bandwidth: 1 Gbit/s, rtt: 0.1 ms}}
workload: {data: digits, model: softmax, batch_size: 8, lr: 0.1}
compute: {step: 100 ms}
algorithms: [ssgd, local]
matrix: {compute.slowdown.w2: [1, 3]}
horizon: {epochs: 2}
engine: sim
"""


@pytest.fixture(scope="module")
def root(tmp_path_factory: pytest.TempPathFactory) -> Path:
    root = tmp_path_factory.mktemp("sweep")
    for case, times in TIMES.items():
        for label, time in times.items():
            curve = [(float(t), 0.9 if time and t >= time else 0.3 + t / 1000) for t in range(1, 121)]
            FakeRun(label, 1, curve, experiment=f"case={case}").write(root)
    return root


@cache
def get_sweep(root: Path, baseline: str) -> SweepSummary:
    """Return the summary with a baseline, which takes a second and is therefore shared."""
    return with_baseline(get_comparison(root), baseline).sweep


@cache
def get_comparison(directory: Path) -> DirectoryComparison:
    return compare_directory(directory)


def get_cells(root: Path, baseline: str) -> dict[str, list[str]]:
    table = tabulate_speedups(get_sweep(root, baseline))
    assert table is not None
    return {heading: cells for heading, *cells in zip(*table.rows, strict=True)}


def test_baseline_may_have_the_other_spelling(root: Path) -> None:
    assert get_cells(root, "centralized") == get_cells(root, "centralised")


def test_speedups_refer_to_one_baseline(root: Path) -> None:
    assert tabulate_speedups(get_comparison(root).sweep) is None
    assert get_cells(root, "fedavg") == {
        "case": ["a", "b", "c"],
        "NBSync": ["4.00x", "> 4.00x", "3.00x"],
        "SSGD": ["0.50x", "-", "< 0.50x"],
    }


def test_reference_can_be_the_baseline(root: Path) -> None:
    assert get_cells(root, "centralised")["NBSync"] == ["0.50x", "0.20x", "-"]
    assert "with case=c," in describe_missing_baseline(get_sweep(root, "centralised"))
    single = with_baseline(get_comparison(root / "case=a"), "centralised")
    assert single.analysis.ranking["fedavg"].speedup.factor == pytest.approx(5 / 40)
    assert not describe_unusable_baseline(single.sweep)


@pytest.mark.slow
@pytest.mark.parametrize("directory", [".", "case=a"])
def test_control_as_the_baseline_gets_a_message(root: Path, directory: str) -> None:
    result = print_comparison(root, directory, "--baseline", "local")
    assert result.returncode == 0
    assert "--baseline has no effect, because Local is a control" in result.stderr


def test_narrow_terminal_keeps_every_speedup(root: Path) -> None:
    sweep = get_sweep(root, "fedavg")
    sweep = replace(sweep, variant_names={"nbsync": "NBSync with a long name", "ssgd": "SSGD with a long name"})
    console = Console(width=40, record=True)
    console.print(*fit_sweep_tables(sweep, 40))
    assert "4.00x  > 4.00x    3.00x" in console.export_text()


def test_title_of_a_narrow_table_stays_on_one_line(root: Path) -> None:
    sweep = get_sweep(root, "centralised")
    console = Console(width=80, record=True)
    console.print(*fit_sweep_tables(sweep, 80))
    assert "peedup over Centralised (reference)" in console.export_text()


@pytest.mark.slow
def test_subclass_of_plots_needs_only_one_configuration(root: Path) -> None:
    class OwnPlots(Plots):
        def _get_only_analysis(self):
            return get_comparison(root / "case=a").analysis

        def _find_label(self, algorithm):
            return algorithm

    plots = OwnPlots()
    assert "FedAvg" in plots.plot_speedups("fedavg").axes[0].get_xlabel()
    plots.plot_breakdown()


@pytest.mark.slow
def test_figure_has_the_speedups_and_their_bounds(root: Path) -> None:
    (axes,) = tb.load(root).plot_speedups("FedAvg").axes
    lines = [(line.get_marker(), line.get_markerfacecolor() == "none", line.get_ydata()) for line in axes.lines]
    exact = [values for _, is_hollow, values in lines if not is_hollow and len(values) == 3]
    np.testing.assert_allclose(exact, [[4, np.nan, 3], [0.5, np.nan, np.nan]])
    arrows = [(marker, values) for marker, is_hollow, values in lines if is_hollow and len(values)]
    assert [(marker.vertices[:, 1].max() > 0, *values) for marker, values in arrows] == [(True, 4.0), (False, 0.5)]


@pytest.mark.draws
@pytest.mark.slow
def test_report_and_paper_have_the_speedups(root: Path) -> None:
    assert run_cli(root, "report", ".", "--baseline", "fedavg", "--paper").returncode == 0
    for name in ("report.html", "paper/results.tex", "paper/sweep.md", "paper/sweep.tex"):
        text = (root / name).read_text()
        assert "speedup over FedAvg" in text and "3.00" in text, name
    assert "speedups}" in (root / "paper/results.tex").read_text()


def run_matrix(directory: Path, matrix: str, algorithms: list[str]):
    sections = yaml.safe_load(FILE) | {"matrix": yaml.safe_load(matrix), "horizon": {"time": "1 s"}}
    sections["network"] = {
        "sites": {"oslo": {"hosts": ["server", "w1"]}, "lima": {"hosts": ["w2"]}},
        "links": [{"between": ["oslo", "lima"], "bandwidth": "1 Gbit/s", "rtt": "0.1 ms"}],
        "server": "server",
        "workers": {"oslo": 1, "lima": 1},
    }
    sections["algorithms"] = algorithms
    sections["prices"] = {"gb_between_sites": 0.02, "device_hour": {"oslo": 1, "lima": 1}}
    results = call_without_report(tb.run, sections | {"name": "x"}, results=directory, jobs=1)
    return compare_directory(results.folder).sweep


@pytest.mark.slow
@pytest.mark.parametrize(
    ("matrix", "heading"),
    [
        ("network.workers.lima: [1, 2]", "lima"),
        ("network.workers.lima: [1]", "lima"),
        ("prices.device_hour.lima: [1, 3]", "lima"),
        ("compute.slowdown.lima: [1, 3]", "slowdown of lima"),
        ("compute.slowdown.lima: [3]", "slowdown of lima"),
    ],
)
def test_only_an_axis_of_slowdowns_is_called_one(tmp_path: Path, matrix: str, heading: str) -> None:
    assert run_matrix(tmp_path, matrix, ["ssgd"]).get_heading("lima") == heading


@pytest.mark.slow
def test_time_per_epoch_is_not_shown_as_the_time_taken(tmp_path: Path) -> None:
    """An epoch of SSGD is 90 steps of 100 ms."""
    matrix = "horizon: {timed: {time: 1 s}, counted: {epochs: 2}}"
    table = tabulate_times(run_matrix(tmp_path, matrix, ["ssgd", "local"]))
    assert table is not None
    cells = {row[0]: row[1].replace("(", "").split() for row in table.rows[1:]}
    assert cells["timed"][0] == MISSING
    assert [float(cells["timed"][1]), float(cells["counted"][0])] == pytest.approx([9, 18], rel=0.15)


@pytest.mark.slow
def test_equal_work_shows_the_time(tmp_path: Path) -> None:
    """An epoch of SSGD is 1,438 / 16 = 90 steps of the slower worker. With slowdown 3, the other waits for 2/3."""
    (tmp_path / "work.yaml").write_text(FILE)
    results = call_without_report(tb.run, tmp_path / "work.yaml", results=tmp_path / "results")
    _, _, table = str(results).partition("Time taken (time per epoch)")
    heading, first, second = table.strip().splitlines()[:3]
    assert heading.split() == ["slowdown", "of", "w2", "SSGD", "Local"]
    for line, epoch in ((first, 9), (second, 27)):
        _, total, _, per_epoch, *_ = line.replace("(", " ").split()
        assert (float(total), float(per_epoch)) == pytest.approx((2 * epoch, epoch), rel=0.02)
    assert sorted(path.name for path in results.folder.glob("w2=*")) == ["w2=1", "w2=3"]

    figure = results.plot_breakdown()
    assert figure.get_supylabel() == "Slowdown of w2"
    assert [bar.get_width() for bar in figure.axes[0].containers[0]] == pytest.approx([1, 2 / 3], abs=0.02)
    assert pytest.approx([9, 27], rel=0.02) in [list(line.get_ydata()) for line in results.plot().axes[-1].lines]

    assert run_cli(tmp_path, "report", "work.yaml", "--main-only").returncode == 0
    article = (results.folder / "paper/results.tex").read_text()
    assert "Time taken" in article and "epochs}" in article


def test_time_taken_is_a_bound_if_the_time_limit_ends_the_runs(tmp_path: Path) -> None:
    """An epoch of SSGD takes 9 s, or 27 s with slowdown 3."""
    (tmp_path / "work.yaml").write_text(FILE.replace("{epochs: 2}", "{epochs: 1, time: 12 s}").replace(", local", ""))
    results = call_without_report(tb.run, tmp_path / "work.yaml", results=tmp_path / "results")
    table = tabulate_times(compare_directory(results.folder).sweep)
    assert table is not None
    _, (_, finished), (_, cut_short) = table.rows
    assert float(finished.split()[0]) == pytest.approx(9, rel=0.02)
    assert cut_short.startswith("> 12 s (")
