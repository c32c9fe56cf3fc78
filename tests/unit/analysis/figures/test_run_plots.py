"""Tests for the figures that show a single run."""

from dataclasses import replace
from typing import Any

import numpy as np
import pandas as pd
import pytest
from matplotlib.collections import LineCollection, PolyCollection

from testbed.analysis.figures.drawing.link_rates import (
    find_impaired_ports,
    find_slow_ports,
    format_link,
    get_port_rates,
)
from testbed.analysis.figures.paper.utilisation_map import plot_utilisation_map
from testbed.analysis.figures.peer_selection import (
    compute_mean_policies,
    compute_pull_fractions,
    plot_peer_selection,
    trace_outline,
)
from testbed.analysis.figures.timeline import timeline
from testbed.analysis.figures.traffic import (
    average_utilisation,
    compute_traffic_matrix,
    compute_utilisation,
    plot_traffic,
)
from testbed.analysis.measures.activity import extract_window, find_default_window
from testbed.analysis.measures.time_intervals import compute_bin_coverage, merge_intervals
from testbed.network.model import Channel, Link, Network, Site
from tests.support.frame_factory import make_run_results
from tests.support.result_factory import build_star, make_run_spec

RUN = make_run_spec("a", 1)  # w0 has 10 Mbit/s and w1 100 Mbit/s; the horizon is 120 s
SPANS = [("w0", "compute", "", 0.0, 10.0), ("w0", "compute", "", 10.0, 14.0), ("w1", "compute", "", 0.0, 20.0)]


def test_timeline_bar_and_message_positions() -> None:
    results = make_run_results(RUN, spans=SPANS, messages=[("w0", "ps", "m", 1, 1000, 14.0, 17.0)])
    figure = timeline(results, start=5.0, end=25.0)
    assert figure is not None
    (axes,) = figure.axes
    assert [tick.get_text() for tick in axes.get_yticklabels()] == ["ps", "w0", "w1"]
    boxes = {}
    for bar in axes.collections:
        if isinstance(bar, PolyCollection) and bar.get_paths():
            xs = np.vstack([path.vertices for path in bar.get_paths()])[:, 0]
            boxes[str(bar.get_label())] = (xs.min(), xs.max())
    # Adjacent compute spans merge into one bar, which is drawn on top of the transfer bar.
    assert boxes == {"w0 compute": (0, 14), "w0 transfer": (0, 17), "w1 compute": (0, 20), "w1 transfer": (0, 20),
                     "ps transfer": (14, 17)}  # fmt: skip
    (lines,) = [artist for artist in axes.collections if isinstance(artist, LineCollection)]
    (line,) = lines.get_segments()
    np.testing.assert_allclose(line, [[14, 0.7], [17, 0.3]])  # from the upper edge of w0 to the lower one of ps


def test_timeline_shortens_unique_roles() -> None:
    messages = [("w0", node, "m", 1, 1000, 14.0, 17.0) for node in ("region@w0", "region@w1", "monitor@w1")]
    figure = timeline(make_run_results(RUN, spans=SPANS, messages=messages), start=5.0, end=25.0)
    assert figure is not None
    names = {tick.get_text() for tick in figure.axes[0].get_yticklabels()}
    assert names == {"region@w0", "region@w1", "monitor", "w0", "w1"}


def test_default_window_covers_three_middle_rounds() -> None:
    # Every 10 s, both workers compute two steps and send a model and a control message.
    rounds = [(worker, 10.0 * index) for index in range(12) for worker in ("w0", "w1")]
    spans = [(worker, "compute", "", time + step, time + step + 1) for worker, time in rounds for step in (0, 1)]
    sent = [(w, "ps", "m", 1, size, time + 5, time + 9) for w, time in rounds for size in (1000, 10)]
    results = make_run_results(RUN, spans=spans, messages=sent)
    assert find_default_window(results.spans, results.messages, 120.0) == (45.0, 75.0)  # sent at 45, 55 and 65 s


def test_window_samples_data_messages() -> None:
    sent = [("w0", "ps", "m", 1, size, float(time), time + 0.5) for time in range(10) for size in (1000, 10)]
    window = extract_window(make_run_results(RUN, spans=SPANS, messages=sent), 2.0, 9.0, max_messages=3)
    assert (len(window.messages), window.stride, window.dense) == (14, 3, False)
    assert window.sampled["start"].tolist() == [2, 5, 8]


def test_bin_coverage() -> None:
    busy = merge_intervals([0.0, 0.5, 3.0], [1.0, 2.0, 9.0])
    np.testing.assert_allclose(compute_bin_coverage(busy, np.array([0.0, 1.0, 2.0, 4.0, 5.0])), [1, 1, 0.5, 1])
    np.testing.assert_allclose(compute_bin_coverage(merge_intervals([], []), np.array([0.0, 1.0])), [0])


def test_rejects_unknown_run_and_empty_window() -> None:
    results = make_run_results(RUN, spans=SPANS)
    with pytest.raises(ValueError, match="no finished run of b seed 2; choose one of: a seed 1"):
        timeline(results, "b", 2)
    with pytest.raises(ValueError, match=r"empty timeline window \(130 s to 120 s\)"):
        timeline(results, start=130.0)
    assert [
        plot(make_run_results(RUN)) for plot in (timeline, plot_traffic, plot_utilisation_map, plot_peer_selection)
    ] == [None] * 4


def test_derives_utilisation_from_counters_and_bandwidth() -> None:
    # The bandwidth drops from 10 to 5 Mbit/s between 1 s and 2.5 s. The counter reads 0, 625, 1250 and 1718.75 kB.
    changes = [(1.0, "s0>centre", 5e6, 0.01, 0, 0.0), (2.5, "s0>centre", 10e6, 0.01, 0, 0.0)]
    counters = [(float(t), "s0>centre", size) for t, size in enumerate((0, 625_000, 1_250_000, 1_718_750))]
    sent = [("w0", "ps", "m", 1, 1_500_000, 0.0, 2.0), ("w0", "ps", "m", 2, 500_000, 2.0, 3.0)]
    results = make_run_results(RUN, messages=sent, links=counters, changes=changes)
    assert compute_utilisation(results).loc["s0>centre"].tolist() == pytest.approx([0.5, 1.0, 0.5])
    assert compute_traffic_matrix(results).loc["w0", "ps"] == 2.0
    figure = plot_traffic(results)
    assert figure is not None
    cells: Any = figure.axes[0].images[0].get_array()
    np.testing.assert_array_equal(np.ma.filled(cells, 0), [[0, 0], [2, 0]])  # ps, w0


def test_final_reading_replaces_one_at_the_same_time() -> None:
    """625 kB in one second is half of 10 Mbit/s."""
    counters = [(0.0, "s0>centre", 0), (1.0, "s0>centre", 500_000), (1.0, "s0>centre", 625_000)]
    results = make_run_results(RUN, links=counters)
    assert compute_utilisation(results).loc["s0>centre"].tolist() == pytest.approx([0.5])


def test_map_shows_utilisation_and_changed_links() -> None:
    # The capacity per minute is 75 MB and then 7.5 MB, so 15 MB is 20% and 6 MB is 80%.
    counters = [(0.0, "s0>centre", 0), (60.0, "s0>centre", 15_000_000), (120.0, "s0>centre", 21_000_000)]
    results = make_run_results(RUN, links=counters, changes=[(60.0, "s0>centre", 1e6, 0.01, 0, 0.0)])
    figure = plot_utilisation_map(results)
    assert figure is not None
    assert "mean link utilisation 50%, peak 80% (w0 to centre, 60\N{EN DASH}120 s)" in figure.caption
    before, after = figure.axes[:2]
    assert [axes.texts[-1].get_text() for axes in (before, after)] == ["", "10x slower"]
    first, second = (
        next(artist for artist in axes.collections if isinstance(artist, LineCollection)) for axes in (before, after)
    )
    # Four half-links, busiest last: 0.8 pt when idle, plus 4 pt at the peak utilisation of 80%.
    assert list(first.get_linewidths()) == pytest.approx([0.8, 0.8, 0.8, 1.8])
    assert list(second.get_linewidths()) == pytest.approx([0.8, 0.8, 0.8, 6.8, 4.8])  # includes the 1 pt outline
    ends = {
        name: np.array(next(text.xy for text in after.texts if text.get_text() == name)) for name in ("w0", "centre")
    }
    np.testing.assert_allclose(second.get_segments()[-1], [ends["w0"], (ends["w0"] + ends["centre"]) / 2])


def test_port_counts_as_altered_at_ten_percent_of_period() -> None:
    # Out of 100 s, latency changes for 10 s and packet loss for 5 s.
    changes = [(20.0, "s0>centre", 1e7, 0.5, 0, 0.0), (30.0, "s0>centre", 1e7, 0.01, 0, 0.0),
               (20.0, "centre>s0", 1e7, 0.01, 0, 0.1), (25.0, "centre>s0", 1e7, 0.01, 0, 0.0)]  # fmt: skip
    assert find_impaired_ports(make_run_results(RUN, changes=changes), RUN, 0.0, 100.0) == {"s0>centre": 1.0}


def test_policy_is_time_weighted() -> None:
    # w0 receives policies at 30 s and 60 s and is uniform before that. w1 is uniform throughout.
    policies = {30.0: (0.2, 0.5, 0.3), 60.0: (1.0, 0.0, 0.0)}
    workers = ["w0", "w1", "w2"]
    notes = [(time, "w0", "chance", peer, value) for time, row in policies.items()
             for peer, value in zip(workers, row, strict=True)]  # fmt: skip
    run = replace(make_run_spec("netmax", 1), network=build_star((10e6, 10e6, 10e6)))
    results = make_run_results(
        run, notes=[*notes, (10.0, "w0", "weight", "w1", 0.5), (10.0, "w1", "weight", "w0", 0.5)]
    )
    first, second = compute_mean_policies(results, workers, [(0.0, 60.0), (60.0, 120.0)])
    np.testing.assert_allclose(first[:2], [[0.1, 0.5, 0.4], [0.5, 0, 0.5]])
    np.testing.assert_allclose(second[0], [1, 0, 0])
    figure = plot_peer_selection(results)
    assert figure is not None
    assert [axes.get_title(loc="left") for axes in figure.axes[:4]] == [
        "0\N{EN DASH}20 s", "observed", "20\N{EN DASH}40 s", "observed",
    ]  # fmt: skip


def test_normalises_pulls_and_outlines_slow_paths() -> None:
    run = replace(make_run_spec("netmax", 1), network=build_star((10e6, 10e6, 10e6)))
    slowed = [(t, port, rate) for t, rate in ((0.0, 1e6), (60.0, 10e6)) for port in ("s2>centre", "centre>s2")]
    pulls = {("w0", "w1"): 4, ("w0", "w2"): 1, ("w1", "w0"): 3, ("w2", "w0"): 2, ("w2", "w1"): 2}
    notes = [(10.0, worker, "weight", peer, 0.5) for (worker, peer), count in pulls.items() for _ in range(count)]
    results = make_run_results(run, notes=[*notes, (70.0, "w0", "weight", "w2", 0.5)],
                       changes=[(t, port, rate, 0.01, 0, 0.0) for t, port, rate in slowed])  # fmt: skip
    workers = ["w0", "w1", "w2"]
    np.testing.assert_allclose(
        compute_pull_fractions(results, workers, 0.0, 60.0), [[0, 0.8, 0.2], [1, 0, 0], [0.5, 0.5, 0]]
    )
    figure = plot_peer_selection(results)
    assert figure is not None
    first, second = figure.axes[:2]
    np.testing.assert_allclose(np.ma.filled(first.images[0].get_array(), 0)[0], [0, 0.8, 0.2])
    # The row and column of w2, without the diagonal, form two regions with six edges each.
    assert [len(lines.get_segments()) for axes in (first, second) for lines in axes.collections
            if isinstance(lines, LineCollection)] == [12, 0]  # fmt: skip
    # All paths of w2 are slow. w0 and w1 make 20% and 0% of their pulls from w2, which is one of two peers.
    assert "10% of pulls cross an avoidable slow link (uniform selection: 50%)" in figure.caption


def test_outline_of_single_cell() -> None:
    lines = {tuple(map(tuple, line.tolist())) for line in trace_outline(np.array([[False, True]]))}
    assert lines == {((0.5, -0.5), (1.5, -0.5)), ((0.5, 0.5), (1.5, 0.5)), ((0.5, -0.5), (0.5, 0.5)),
                     ((1.5, -0.5), (1.5, 0.5))}  # fmt: skip


def test_port_slowdown_and_link_names() -> None:
    results = make_run_results(
        RUN, changes=[(10.0, "s1>centre", 1e7, 0.01, 0, 0.0), (30.0, "s1>centre", 1e8, 0.01, 0, 1.0)]
    )
    rates = get_port_rates(results, RUN)
    # The bandwidth drops from 100 to 10 Mbit/s at 10 s, and the link goes down at 30 s.
    assert find_slow_ports(rates, 10.0, 30.0) == {"s1>centre": pytest.approx(10.0)}
    assert find_slow_ports(rates, 0.0, 20.0) == {"s1>centre": pytest.approx(2000 / 1100)}
    assert find_slow_ports(rates, 30.0, 40.0) == {"s1>centre": np.inf}
    assert format_link(RUN.network, "s1>centre") == format_link(RUN.network, "centre>s1") == "w1's link"
    pair = Network("pair", (Site("a", ("x",)), Site("b", ("y",))), (Link("a", "b", Channel(), Channel()),), ("x", "y"))
    assert format_link(pair, "a>b") == "a\N{EN DASH}b"


def test_plots_the_only_run_with_pulls_among_others() -> None:
    run = replace(make_run_spec("netmax", 1), network=build_star((10e6, 10e6, 10e6)))
    alone = make_run_results(run, notes=[(10.0, "w0", "weight", "w1", 0.5), (10.0, "w1", "weight", "w0", 0.5)])
    other = make_run_results(make_run_spec("ssgd", 1))
    both = replace(alone, runs=pd.concat([other.runs, alone.runs]), specs={**other.specs, **alone.specs})
    figure = plot_peer_selection(both)
    np.testing.assert_allclose(np.ma.filled(figure.axes[0].images[0].get_array(), 0)[0], [0, 1, 0])


def test_map_spreads_a_long_interval_over_its_periods() -> None:
    """At 10 Mbit/s, 62.5 MB in the first 100 s is 50%, and 5 MB in the last 20 s is 20%."""
    counters = [(0.0, "s0>centre", 0), (100.0, "s0>centre", 62_500_000), (120.0, "s0>centre", 67_500_000)]
    results = make_run_results(RUN, links=counters)
    usage = compute_utilisation(results)
    assert average_utilisation(usage, 20, 40)["s0>centre"] == pytest.approx(0.5)
    assert average_utilisation(usage, 95, 110)["s0>centre"] == pytest.approx(0.3)
    figure = plot_utilisation_map(results)
    assert figure is not None
    assert "mean link utilisation 45%, peak 50%" in figure.caption
    assert "intervals of up to 100 s" in figure.caption
    lines = [artist for axes in figure.axes[:6] for artist in axes.collections if isinstance(artist, LineCollection)]
    assert [max(line.get_linewidths()) for line in lines] == pytest.approx([4.8] * 5 + [0.8 + 4 * 0.2 / 0.5])
