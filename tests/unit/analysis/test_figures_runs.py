"""Figures of one run: what is drawn against intervals, bytes and rates that are known."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import numpy as np
import pytest
from matplotlib.collections import LineCollection, PolyCollection

from testbed.analysis.figures.link_rates import altered_ports, link_name, port_rates, slow_ports
from testbed.analysis.figures.peer_selection import chances, outline, policy, shares
from testbed.analysis.figures.timeline import timeline
from testbed.analysis.figures.traffic import megabytes, traffic, utilisation
from testbed.analysis.figures.utilisation_map import load_map
from testbed.analysis.measures.activity import middle_rounds
from testbed.analysis.measures.intervals import covered_shares, union
from testbed.network.model import Channel, Link, Network, Site
from tests.support.frame_factory import recorded
from tests.support.result_factory import run_spec, star

RUN = run_spec("a", 1)  # w0 behind 10 Mbit/s, w1 behind 100; 120 s
SPANS = [("w0", "compute", "", 0.0, 10.0), ("w0", "compute", "", 10.0, 14.0), ("w1", "compute", "", 0.0, 20.0)]


def test_bars_and_lines_lie_where_things_happened() -> None:
    results = recorded(RUN, spans=SPANS, messages=[("w0", "ps", "m", 1, 1000, 14.0, 17.0)])
    figure = timeline(results, start=5.0, end=25.0)
    assert figure is not None
    (axes,) = figure.axes
    assert [tick.get_text() for tick in axes.get_yticklabels()] == ["ps", "w0", "w1"]
    boxes = {}
    for bar in axes.collections:
        if isinstance(bar, PolyCollection) and bar.get_paths():
            xs = np.vstack([path.vertices for path in bar.get_paths()])[:, 0]
            boxes[str(bar.get_label())] = (xs.min(), xs.max())
    # Two computations without a gap are one bar; it lies on that of transfers, which has no hole for it.
    assert boxes == {"w0 compute": (0, 14), "w0 transfer": (0, 17), "w1 compute": (0, 20), "w1 transfer": (0, 20),
                     "ps transfer": (14, 17)}  # fmt: skip
    (lines,) = [each for each in axes.collections if isinstance(each, LineCollection)]
    (line,) = lines.get_segments()
    np.testing.assert_allclose(line, [[14, 0.7], [17, 0.3]])  # from the upper edge of w0 to the lower one of ps


def test_a_node_is_named_by_its_role_unless_others_have_the_same() -> None:
    messages = [("w0", node, "m", 1, 1000, 14.0, 17.0) for node in ("region@w0", "region@w1", "monitor@w1")]
    figure = timeline(recorded(RUN, spans=SPANS, messages=messages), start=5.0, end=25.0)
    assert figure is not None
    names = {tick.get_text() for tick in figure.axes[0].get_yticklabels()}
    assert names == {"region@w0", "region@w1", "monitor", "w0", "w1"}


def test_the_window_holds_three_rounds_in_the_middle() -> None:
    # Every 10 s both workers compute two steps, send one model and ask a short question.
    rounds = [(worker, 10.0 * number) for number in range(12) for worker in ("w0", "w1")]
    spans = [(worker, "compute", "", at + step, at + step + 1) for worker, at in rounds for step in (0, 1)]
    sent = [(w, "ps", "m", 1, size, at + 5, at + 9) for w, at in rounds for size in (1000, 10)]
    results = recorded(RUN, spans=spans, messages=sent)
    assert middle_rounds(results.spans, results.messages, 120.0) == (45.0, 75.0)  # sent at 45, 55 and 65 s


def test_heights_are_the_shares_of_a_bin_in_which_something_goes_on() -> None:
    busy = union([0.0, 0.5, 3.0], [1.0, 2.0, 9.0])
    np.testing.assert_allclose(covered_shares(busy, np.array([0.0, 1.0, 2.0, 4.0, 5.0])), [1, 1, 0.5, 1])
    np.testing.assert_allclose(covered_shares(union([], []), np.array([0.0, 1.0])), [0])


def test_a_run_or_a_window_that_is_not_there_is_refused() -> None:
    results = recorded(RUN, spans=SPANS)
    with pytest.raises(ValueError, match="no finished run of b seed 2; choose one of: a seed 1"):
        timeline(results, "b", 2)
    with pytest.raises(ValueError, match="from 130 s to 120 s is empty"):
        timeline(results, start=130.0)
    assert [each(recorded(RUN)) for each in (timeline, traffic, load_map, policy)] == [None] * 4


def test_utilisation_follows_from_bytes_and_from_what_the_link_offered() -> None:
    # 10 Mbit/s, from 1 s on 5, from 2.5 s on 10 again. Counters stand at 0, 625, 1250 and 1718.75 kB.
    changes = [(1.0, "s0>centre", 5e6, 0.01, 0, 0.0), (2.5, "s0>centre", 10e6, 0.01, 0, 0.0)]
    counted = [(float(t), "s0>centre", size) for t, size in enumerate((0, 625_000, 1_250_000, 1_718_750))]
    sent = [("w0", "ps", "m", 1, 1_500_000, 0.0, 2.0), ("w0", "ps", "m", 2, 500_000, 2.0, 3.0)]
    results = recorded(RUN, messages=sent, links=counted, changes=changes)
    assert utilisation(results).loc["s0>centre"].tolist() == pytest.approx([0.5, 1.0, 0.5])
    assert megabytes(results).loc["w0", "ps"] == 2.0
    figure = traffic(results)
    assert figure is not None
    cells: Any = figure.axes[0].images[0].get_array()
    np.testing.assert_array_equal(np.ma.filled(cells, 0), [[0, 0], [2, 0]])  # ps, w0


def test_halves_of_links_are_as_thick_as_they_are_full_and_red_where_they_changed() -> None:
    # 10 Mbit/s carry 75 MB in a minute, 1 Mbit/s 7.5: 15 MB are 20 %, and 6 MB then 80 %.
    counted = [(0.0, "s0>centre", 0), (60.0, "s0>centre", 15_000_000), (120.0, "s0>centre", 21_000_000)]
    results = recorded(RUN, links=counted, changes=[(60.0, "s0>centre", 1e6, 0.01, 0, 0.0)])
    figure = load_map(results)
    assert figure is not None
    assert "mean link utilisation 50 %, peak 80 % (w0 to centre, 60\N{EN DASH}120 s)" in figure.caption
    before, after = figure.axes[:2]
    assert [axes.get_title(loc="right") for axes in (before, after)] == ["", "10x slower"]
    first, second = (
        next(each for each in axes.collections if isinstance(each, LineCollection)) for axes in (before, after)
    )
    # Four halves, the fullest last: 0.8 points when idle, 4 more when as full as it gets, which is 80 %.
    assert list(first.get_linewidths()) == pytest.approx([0.8, 0.8, 0.8, 1.8])
    assert list(second.get_linewidths()) == pytest.approx([0.8, 0.8, 0.8, 6.8, 4.8])  # with an edge of one point
    ends = {
        name: np.array(next(text.xy for text in after.texts if text.get_text() == name)) for name in ("w0", "centre")
    }
    np.testing.assert_allclose(second.get_segments()[-1], [ends["w0"], (ends["w0"] + ends["centre"]) / 2])


def test_a_link_counts_as_changed_after_a_tenth_of_the_time() -> None:
    # For 10 s of 100 another delay; for 5 s losses.
    changes = [(20.0, "s0>centre", 1e7, 0.5, 0, 0.0), (30.0, "s0>centre", 1e7, 0.01, 0, 0.0),
               (20.0, "centre>s0", 1e7, 0.01, 0, 0.1), (25.0, "centre>s0", 1e7, 0.01, 0, 0.0)]  # fmt: skip
    assert altered_ports(recorded(RUN, changes=changes), RUN, 0.0, 100.0) == {"s0>centre": 1.0}


def test_a_plan_counts_for_as_long_as_it_held() -> None:
    # w0 gets plans at 30 and at 60 s; before the first it pulls from both others alike, as w1 does all the time.
    plans = {30.0: (0.2, 0.5, 0.3), 60.0: (1.0, 0.0, 0.0)}
    workers = ["w0", "w1", "w2"]
    notes = [(at, "w0", "chance", peer, value) for at, row in plans.items()
             for peer, value in zip(workers, row, strict=True)]  # fmt: skip
    run = replace(run_spec("netmax", 1), network=star((10e6, 10e6, 10e6)))
    results = recorded(run, notes=[*notes, (10.0, "w0", "weight", "w1", 0.5), (10.0, "w1", "weight", "w0", 0.5)])
    np.testing.assert_allclose(chances(results, workers, 0.0, 60.0)[:2], [[0.1, 0.5, 0.4], [0.5, 0, 0.5]])
    np.testing.assert_allclose(chances(results, workers, 60.0, 120.0)[0], [1, 0, 0])
    figure = policy(results)
    assert figure is not None
    assert [axes.get_title(loc="left") for axes in figure.axes[:4]] == [
        "0\N{EN DASH}20 s", "pulled", "20\N{EN DASH}40 s", "pulled",
    ]  # fmt: skip


def test_pulls_are_divided_by_worker_and_ways_over_slow_links_are_framed() -> None:
    run = replace(run_spec("netmax", 1), network=star((10e6, 10e6, 10e6)))
    slowed = [(t, port, rate) for t, rate in ((0.0, 1e6), (60.0, 10e6)) for port in ("s2>centre", "centre>s2")]
    pulls = {("w0", "w1"): 4, ("w0", "w2"): 1, ("w1", "w0"): 3, ("w2", "w0"): 2, ("w2", "w1"): 2}
    notes = [(10.0, who, "weight", whom, 0.5) for (who, whom), times in pulls.items() for _ in range(times)]
    results = recorded(run, notes=[*notes, (70.0, "w0", "weight", "w2", 0.5)],
                       changes=[(t, port, rate, 0.01, 0, 0.0) for t, port, rate in slowed])  # fmt: skip
    workers = ["w0", "w1", "w2"]
    np.testing.assert_allclose(shares(results, workers, 0.0, 60.0), [[0, 0.8, 0.2], [1, 0, 0], [0.5, 0.5, 0]])
    figure = policy(results)
    assert figure is not None
    first, second = figure.axes[:2]
    np.testing.assert_allclose(np.ma.filled(first.images[0].get_array(), 0)[0], [0, 0.8, 0.2])
    # w2's row and column but for the corner where they meet: two areas of two cells, with six sides each
    assert [len(lines.get_segments()) for axes in (first, second) for lines in axes.collections
            if isinstance(lines, LineCollection)] == [12, 0]  # fmt: skip
    # w2 has no choice; w0 takes 20 % of its pulls from there and w1 none, where one peer of two is behind that link
    assert "10 % of pulls cross a slowed link; with uniform choice it would be 50 %" in figure.caption


def test_an_outline_goes_round_a_single_cell() -> None:
    lines = {tuple(map(tuple, line.tolist())) for line in outline(np.array([[False, True]]))}
    assert lines == {((0.5, -0.5), (1.5, -0.5)), ((0.5, 0.5), (1.5, 0.5)), ((0.5, -0.5), (0.5, 0.5)),
                     ((1.5, -0.5), (1.5, 0.5))}  # fmt: skip


def test_a_link_is_slow_by_what_it_offered_less_and_belongs_to_whom_it_serves_alone() -> None:
    results = recorded(RUN, changes=[(10.0, "s1>centre", 1e7, 0.01, 0, 0.0), (30.0, "s1>centre", 1e8, 0.01, 0, 1.0)])
    offered = port_rates(results, RUN)
    # 100 Mbit/s, from 10 s on 10, from 30 s on cut
    assert slow_ports(offered, 10.0, 30.0) == {"s1>centre": pytest.approx(10.0)}
    assert slow_ports(offered, 0.0, 20.0) == {"s1>centre": pytest.approx(2000 / 1100)}
    assert slow_ports(offered, 30.0, 40.0) == {"s1>centre": np.inf}
    assert link_name(RUN.network, "s1>centre") == link_name(RUN.network, "centre>s1") == "w1's link"
    pair = Network("pair", (Site("a", ("x",)), Site("b", ("y",))), (Link("a", "b", Channel(), Channel()),), ("x", "y"))
    assert link_name(pair, "a>b") == "a\N{EN DASH}b"
