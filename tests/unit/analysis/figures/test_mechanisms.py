"""Tests of the mechanism figures, on synthetic runs whose idle times and probabilities are known."""

from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from matplotlib.text import Text

from testbed.analysis.comparison import Comparison
from testbed.analysis.figures.drawing.link_rates import PortRate, Slowdown, find_longest_slowdown
from testbed.analysis.figures.mechanisms import save_mechanism_figures
from testbed.analysis.figures.peer_selection import plot_slow_link
from testbed.analysis.figures.slow_pulls import measure_slow_pulls
from testbed.analysis.figures.timeline import plot_overlap
from testbed.analysis.report.mechanisms import plot_mechanisms
from testbed.network.model import Channel, Link, Network, Site
from testbed.record import load_results
from testbed.record.run_dir import RunDir
from testbed.record.tables import write_rows
from testbed.spec.run import Compute
from tests.support.cli import run_cli
from tests.support.result_factory import make_run_spec

Rows = list[dict[str, Any]]


def write_run(folder: Path, label: str, time: float, network: Network | None = None, **tables: Rows) -> None:
    """Write a run of 120 s that reaches the target at `time`."""
    spec = make_run_spec(label, 1, network=network)
    spec = replace(spec, compute=Compute(step=0.04, slowdown=(1.0,) * len(spec.network.workers)))
    metrics = [{"time": time, "node": "ps", "version": 1, "samples": 320, "loss": 1.0, "accuracy": 0.9}]
    run_dir = RunDir.for_run(folder, spec)
    run_dir.begin(spec, {})
    for table, rows in {"metrics": metrics, **tables}.items():
        write_rows(run_dir.table_path(table), table, rows)
    run_dir.finish()


def write_rounds(folder: Path, label: str, time: float, compute: tuple[int, int], peer: str = "ps") -> None:
    """Write rounds of 10 s. Workers receive in the first second, send in the last, and compute during `compute`."""
    spans, messages = [], []
    for start in range(0, 120, 10):
        for worker in ("w0", "w1"):
            spans.append({"node": worker, "phase": "compute", "start": start + compute[0], "end": start + compute[1]})
            for source, target, sent in ((peer, worker, start), (worker, peer, start + 9)):
                message = {"source": source, "target": target, "tag": "model", "version": start, "bytes": 10**6}
                messages.append(message | {"sent": sent, "arrived": sent + 1})
    write_run(folder, label, time, spans=spans, messages=messages)


def write_policies(folder: Path, slow_from: float, policy_times: tuple[float, ...] = (60.0,)) -> None:
    """Write a mesh of three whose link a-b is 10 times slower from `slow_from`. Both policies avoid it."""
    channel = Channel(1e6, 0.01)
    slow = Channel(1e5, 0.01, queue=100_000)
    sites = tuple(Site(name, (f"w{name}",)) for name in "abc")
    links = tuple(Link(a, b, channel, channel) for a, b in ("ab", "ac", "bc"))
    changes = [{"time": slow_from, "port": port, **slow.state} for port in ("a>b", "b>a")]
    policies = {"wa": {"wa": 0.1, "wb": 0.1, "wc": 0.8}, "wb": {"wa": 0.3, "wb": 0.0, "wc": 0.7}}
    notes = [
        {"time": time, "node": worker, "name": "chance", "peer": peer, "value": value}
        for time in policy_times
        for worker, policy in policies.items()
        for peer, value in policy.items()
    ]
    for worker, peer, count in (("wa", "wb", 1), ("wa", "wc", 9), ("wb", "wa", 3), ("wb", "wc", 7)):
        notes += count * [{"time": 110.0, "node": worker, "name": "weight", "peer": peer, "value": 0.5}]
    write_run(
        folder, "netmax", 50, Network("mesh", sites, links, ("wa", "wb", "wc"), "wc"), changes=changes, notes=notes
    )


def read_texts(figure: Any) -> str:
    return "\n".join(text.get_text() for text in figure.findobj(Text))


def test_overlap_is_shown_beside_fedavg_over_the_same_rounds(tmp_path: Path) -> None:
    write_rounds(tmp_path, "mine", 30, (0, 10))
    write_rounds(tmp_path, "ssgd", 20, (1, 9))
    write_rounds(tmp_path, "fedavg", 40, (1, 4))
    figure = plot_overlap(load_results(tmp_path, "demo"))
    assert figure is not None
    assert "Workers wait 0% of the time with mine, and 70% with FedAvg" in read_texts(figure)
    top, bottom = figure.axes
    start, end = top.get_xlim()
    assert bottom.get_xlim() == (start, end) and start % 10 == 0 and end - start == 30
    bars = {
        item.get_label(): [path.get_extents().intervalx for path in item.get_paths()] for item in bottom.collections
    }
    rounds = start + np.array([[0], [10], [20]])
    np.testing.assert_allclose(bars["w1 computing"], rounds + np.array([1, 4]))
    np.testing.assert_allclose(bars["w1 sending to the server"], rounds + np.array([9, 10]))

    _, chart = plot_mechanisms(Comparison(load_results(tmp_path, "demo")))
    assert chart.title == "FedAvg: workers wait during their transfers" and "wait 70% of the time" in chart.note
    (steps,) = chart.figure.select_traces({"name": "computing"})
    assert list(zip(steps.y, steps.base - start, steps.x, strict=True)) == [
        (row, time, 3) for row in (0, 1) for time in (1, 11, 21)
    ]


@pytest.mark.parametrize(("compute", "peer"), [((1, 9), "ps"), ((0, 10), "w0")], ids=["blocking", "decentralised"])
def test_overlap_needs_an_overlapping_algorithm_with_a_server(
    tmp_path: Path, compute: tuple[int, int], peer: str
) -> None:
    write_rounds(tmp_path, "mine", 30, compute, peer)
    write_rounds(tmp_path, "fedavg", 40, (1, 4))
    assert save_mechanism_figures(Comparison(load_results(tmp_path, "demo")), tmp_path) == []
    assert not (tmp_path / "overlap.png").exists()


def test_slow_link_shows_both_ends_and_their_mean_probability(tmp_path: Path) -> None:
    """The ends make 1 and 3 of their 10 pulls across the link. wa plans a pull in 9 steps of 10."""
    write_policies(tmp_path, 40)
    figure = plot_slow_link(load_results(tmp_path, "demo"))
    assert figure is not None
    assert "20% of pulls cross an avoidable slow link (uniform selection: 50%)" in read_texts(figure)
    assert "a\N{EN DASH}b is 10x slower" in read_texts(figure)
    lines = {line.get_label(): list(np.asarray(line.get_ydata())) for line in figure.axes[0].lines}
    assert lines == {
        "wa pulls from wb": pytest.approx([0.5, 1 / 9, 1 / 9]),
        "wb pulls from wa": [0.5, 0.3, 0.3],
        "uniform selection": [0.5, 0.5],
    }
    (chart,) = plot_mechanisms(Comparison(load_results(tmp_path, "demo")))
    assert {trace.name: list(trace.y) for trace in chart.figure.data} == lines
    assert chart.figure.data[0].x == (0, 60, 120)


def test_slow_link_needs_a_policy_during_the_slowdown(tmp_path: Path) -> None:
    write_policies(tmp_path, 100)
    assert plot_slow_link(load_results(tmp_path, "demo")) is None


def test_slow_link_that_was_already_avoided_is_not_drawn(tmp_path: Path) -> None:
    """The figure would start at 80 s, and show constant probabilities."""
    write_policies(tmp_path, 100, (60.0, 105.0))
    assert plot_slow_link(load_results(tmp_path, "demo")) is None


@pytest.mark.parametrize("slow_pulls", [1, 5])
def test_permanently_slow_link_on_a_ring(tmp_path: Path, slow_pulls: int) -> None:
    """Of its three peers, wa has two as neighbours. The mechanism is drawn only if it avoids the slow one."""
    sites = tuple(Site(name, (f"w{name}",)) for name in "abcd")
    rates = {"ab": 1e5, "bc": 1e6, "cd": 1e6, "da": 1e6}
    links = tuple(Link(a, b, Channel(rate, 0.01), Channel(rate, 0.01)) for (a, b), rate in rates.items())
    notes = []
    for peer, count in (("wb", slow_pulls), ("wd", 10 - slow_pulls)):
        notes.append({"time": 5.0, "node": "wa", "name": "chance", "peer": peer, "value": count / 10})
        notes += count * [{"time": 9.0, "node": "wa", "name": "weight", "peer": peer, "value": 0.5}]
    write_run(tmp_path, "mine", 50, Network("ring", sites, links, ("wa", "wb", "wc", "wd"), "wc"), notes=notes)
    results = load_results(tmp_path, "demo")
    pulls = measure_slow_pulls(results)
    assert (pulls.observed, pulls.uniform) == (slow_pulls / 10, 0.5)
    assert (plot_slow_link(results) is None) == (slow_pulls == 5)


def test_longest_slowdown_joins_consecutive_changes_and_ends_with_the_run() -> None:
    rates = {
        "a>b": PortRate(np.array([0.0, 10, 20, 40]), np.array([12.0, 6, 3, 12])),  # a mean rate of 4 for 30 s
        "b>c": PortRate(np.array([0.0, 50, 500]), np.array([12.0, 1, 12])),
    }
    assert find_longest_slowdown(rates, 70) == Slowdown(10, 40, ("a>b",), 3)
    assert find_longest_slowdown(rates, 100) == Slowdown(50, 100, ("b>c",), 12)
    assert find_longest_slowdown(rates, 5) is None


@pytest.mark.exhaustive
def test_terminal_names_the_figure_and_report_draws_it(tmp_path: Path) -> None:
    write_policies(tmp_path, 40)
    result = run_cli(tmp_path, "report", "demo")
    assert result.stdout.splitlines()[-2] == f"Use of the slow link: {tmp_path / 'demo/slow_link.png'}"
    assert (tmp_path / "demo/report.html").read_text().count('id="slow-link"') == 1
