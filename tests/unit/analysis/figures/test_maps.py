"""Tests for the geometry of network maps, and for figures of runs with many workers."""

from itertools import combinations, pairwise
from pathlib import Path

import numpy as np
import pandas as pd
import pytest
from matplotlib.backends.backend_agg import FigureCanvasAgg
from matplotlib.figure import Figure

from testbed.analysis.figures.comparison import plot_time_to_accuracy
from testbed.analysis.figures.drawing import map_layout as layout
from testbed.analysis.figures.drawing.worker_groups import average_similar_workers
from testbed.analysis.figures.network_panel import draw_network
from testbed.analysis.figures.paper.breakdown import plot_breakdown
from testbed.analysis.figures.timeline import timeline
from testbed.analysis.report.heatmaps import plot_link_utilisation
from testbed.analysis.report.network_map import build_network_map
from testbed.network.model import Channel, Link, Network, Site
from testbed.paths import NETWORKS
from testbed.record import load_results
from testbed.spec.network.topology import load_topology
from testbed.spec.run import Compute
from tests.support.result_factory import FakeRun, build_star


def measure_distance(path: np.ndarray, point: tuple[float, float]) -> float:
    dense = np.concatenate([np.linspace(start, end, 50) for start, end in pairwise(path)])
    return float(np.hypot(*(dense - point).T).min())


@pytest.mark.parametrize("columns, rows", [(5, 1), (3, 3)])
def test_links_avoid_other_sites(columns: int, rows: int) -> None:
    """In a full mesh on a grid, many straight links would pass through a site."""
    points = {f"{x},{y}": (60.0 * x, 60.0 * y) for x in range(columns) for y in range(rows)}
    links = [Link(a, b, Channel(), Channel()) for a, b in combinations(points, 2)]
    for link, path in zip(links, layout.route_links(links, points, 5.0, 2), strict=True):
        np.testing.assert_allclose(path[[0, -1]], [points[link.a], points[link.b]], atol=1e-9)
        assert all(measure_distance(path, points[site]) > 5 for site in points.keys() - {link.a, link.b})


def test_report_draws_saturated_links_around_the_server_and_labels_them() -> None:
    network = load_topology(NETWORKS / "four-regions.yaml").network
    usage = pd.DataFrame({1.0: [0.9, 0.9]}, index=["east>west", "west>east"])
    chart = build_network_map(network, [usage])
    assert chart is not None
    *numbers, key = (text for *_, text in chart.bandwidths)
    assert key.endswith("Mbit/s")
    assert sorted(map(int, numbers)) == [1, 2, 10, 20, 50, 50, 50, 100, 100, 100]
    for half in chart.loads[0].shades[-1][1].split("M")[1:]:
        assert measure_distance(np.array([point.split() for point in half.split("L")], float), (200, 150)) > 15
    heatmap = plot_link_utilisation(usage, network, scale=0.1)
    assert heatmap is not None and heatmap.data[0].y == ("east &gt; west (10 Mbit/s)", "west &gt; east (10 Mbit/s)")


@pytest.mark.exhaustive
def test_figures_of_many_workers_have_a_bounded_size(tmp_path: Path) -> None:
    spans = [(f"w{rank}", "compute", 0.0, 30.0 if rank % 2 else 90.0) for rank in range(160)]
    FakeRun("fedavg", 1, [(10.0, 0.9)], spans=spans).write(tmp_path, build_star((1e6,) * 160))
    results = load_results(tmp_path, "demo")
    breakdown, activity = plot_breakdown(results), timeline(results, start=0, end=20)
    assert breakdown is not None and activity is not None
    assert [bar.get_width() for bar in breakdown.axes[0].containers[0]] == [0.5] * 40  # (30 + 90) / 2 of 120 s
    assert "groups of 4" in breakdown.caption
    assert len(activity.axes[0].get_yticks()) == 40 and "40 of 160 workers" in activity.caption
    assert "100 of 160 links shown" in plot_time_to_accuracy(results).axes[0].texts[0].get_text()


def test_grouping_keeps_the_label_skew() -> None:
    counts = pd.DataFrame([[6, 0] * 200, [0, 6] * 200])
    assert average_similar_workers(counts).to_numpy().tolist() == [[6] * 20 + [0] * 20, [0] * 20 + [6] * 20]


def draw_panel(network: Network, compute: Compute) -> tuple[list[str], list[int]]:
    """Return the lines of text in the main figure's network panel, and the sizes of its groups of dashed links."""
    figure = Figure(figsize=(3, 4))
    FigureCanvasAgg(figure)
    axes = figure.add_axes((0, 0.25, 1, 0.75))
    draw_network(axes, network, compute=compute)
    dashed = [len(lines.get_paths()) for lines in axes.collections if lines.get_linestyle()[0][1]]
    return [line for text in axes.texts for line in text.get_text().splitlines()], dashed


def test_panel_shows_step_times_if_they_differ() -> None:
    network = load_topology(NETWORKS / "aws4.yaml").network
    lines, dashed = draw_panel(network, Compute(0.3, (1, 2, 3, 1, 1, 3, 2, 1)))
    assert {"w1: 300 ms/step", "w2: 600 ms/step", "w6: 900 ms/step"} <= set(lines)
    assert not dashed
    assert not any("step" in line for line in draw_panel(network, Compute(0.3, (2,) * 8))[0])


def test_maps_mark_idle_links() -> None:
    network = load_topology(NETWORKS / "aws4.yaml", {"workers": 3}).network  # Sydney has no host
    lines, dashed = draw_panel(network, Compute(0.3))
    assert dashed == [3] and "dashed: no route uses the link" in lines
    assert "5.25" in lines and "3.81" not in lines
    chart = build_network_map(network, [pd.DataFrame()])
    assert chart is not None and [text for *_, text in chart.bandwidths].count("unused") == 3


@pytest.mark.parametrize("num_links", [1, 2, 3, 4])
@pytest.mark.parametrize("uplink", [20e6, 3e6])
def test_only_links_have_bare_times_and_these_are_their_rtts(num_links: int, uplink: float) -> None:
    workers = tuple(f"w{rank}" for rank in range(num_links + 1))
    sites = tuple(Site(f"city{rank}", (worker,)) for rank, worker in enumerate(workers))
    ranks = range(1, num_links + 1)
    links = tuple(Link("city0", f"city{rank}", Channel(20e6, 0.1 * rank), Channel(uplink, 0.005)) for rank in ranks)
    lines, _ = draw_panel(Network("custom", sites, links, workers), Compute(0.3, (2, *[1] * num_links)))
    times = [line for line in lines if line.endswith(" ms") and not line.startswith("RTT")]
    assert sorted(times) == [f"{100 * rank + 5} ms" for rank in ranks]
    assert "600 ms/step" in lines


@pytest.mark.parametrize(("losses", "expected"), [((0.005, 0.01), ["packet loss 0.5\N{EN DASH}1%"]), ((0, 0), [])])
def test_panel_gives_the_range_of_packet_loss(losses: tuple[float, float], expected: list[str]) -> None:
    link = Link("a", "b", *(Channel(20e6, 0.1, loss=loss) for loss in losses))
    network = Network("custom", (Site("a", ("w1",)), Site("b", ("w2",))), (link,), ("w1", "w2"))
    assert [line for line in draw_panel(network, Compute(0.3))[0] if "loss" in line] == expected
