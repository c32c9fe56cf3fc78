"""How fast links have to be: interpolation, the formula, and a sweep whose times follow from bytes and delays."""

from __future__ import annotations

import math
from pathlib import Path

import pandas as pd
import pytest

from testbed.analysis.measures.link_speed import Pace, Point, SpeedCurve, _paces
from testbed.analysis.text.link_speed import needed_speeds, speed, speeds_in_words
from testbed.record.results import load_results
from tests.support.cli import command
from tests.support.result_factory import MadeUp

SWEEP = """\
network: {preset: star, workers: 4, links: {rate: 1 Mbit/s, rtt: 10 ms}}
workload: {data: digits, model: softmax, batch: 8, lr: 0.1, payload: 4 MB}
compute: {step: 50 ms}
matrix:
  network.links.rtt: {none: 0 ms, long: 100 ms}
  network.links.rate: [100 Mbit/s, 10 Mbit/s, 1 Gbit/s]
algorithms: [{diloco: {local_steps: 20}}]
horizon: {rounds: 3, time: 1 h, evaluate_every: 1 h, target: 99 %}
engine: sim
sim: {slow_start: false}
"""


def curve(delay: float, *rates: float) -> SpeedCurve:
    """Workers that compute for 1 s a round and send 125 MB, which take a second at 1 Gbit/s."""
    paces = [(rate, Pace(1.0, 1e9 / rate + delay, 125e6)) for rate in rates]
    return SpeedCurve("a", {"delay": f"{delay:g} s"}, tuple(Point(rate, {1: pace}) for rate, pace in paces))


def test_speeds_between_measured_ones_are_exact_where_bytes_and_delays_decide() -> None:
    """Half of the time computing: a second for 1 Gbit and the delay. For 80 %, a quarter of a second."""
    slow = curve(0.1, 0.5e9, 20e9)
    assert slow.needed(0.5) == pytest.approx(1e9 / 0.9)
    assert slow.needed(0.8) == pytest.approx(1e9 / 0.15)
    assert math.isinf(slow.needed(0.9))  # 0.11 s are allowed, and 0.15 s are taken at 20 Gbit/s
    assert slow.needed(0.3) == 0  # 2.33 s are allowed, and 2.1 s are taken at 0.5 Gbit/s
    assert slow.share_at(1e9) == pytest.approx(1 / 2.1)


def test_the_formula_knows_no_delay() -> None:
    slow = curve(0.1, 0.5e9, 20e9)
    assert slow.by_formula(0.5) == pytest.approx(1e9)
    assert slow.by_formula(0.99) == pytest.approx(99e9)
    assert slow.share_by_formula(4e9) == pytest.approx(0.8)


def test_the_answer_in_words_and_as_a_table() -> None:
    curves = [curve(0.0, 0.5e9, 20e9), curve(0.1, 0.5e9, 20e9)]
    assert speeds_in_words(curves) == (
        "Workers compute for 90 % of their time with a from 9 Gbit/s (0 s) on; not even on 20 Gbit/s with 0.1 s."
    )
    assert speeds_in_words([curve(0.0, 20e9), curve(0.05, 5e9, 20e9)]) == (
        "Workers compute for 90 % of their time with a from 16 Gbit/s (0.05 s) on, and even on 20 Gbit/s (0 s)."
    )
    assert needed_speeds(curves) == [
        ["algorithm", "delay", "50 %", "80 %", "90 %", "95 %", "99 %"],
        ["a", "formula", "1 Gbit/s", "4 Gbit/s", "9 Gbit/s", "19 Gbit/s", "99 Gbit/s"],
        ["", "0 s", "1 Gbit/s", "4 Gbit/s", "9 Gbit/s", "19 Gbit/s", "-"],
        ["", "0.1 s", "1.1 Gbit/s", "6.7 Gbit/s", "-", "-", "-"],
    ]
    assert [speed(rate) for rate in (999e6, 994e6, 12.4e3, 3)] == ["1 Gbit/s", "990 Mbit/s", "12 kbit/s", "3 bit/s"]


def test_where_seeds_differ_the_speed_has_an_interval() -> None:
    """With delays of 0, 0.1 and 0.19 s, 50 % need 1, 1.11 and 1.23 Gbit/s; 80 % (0.25 s) need 4, 6.67 and 16.7 Gbit/s.
    For 90 % (0.111 s), 0.1 s of delay leave too little, and only the first seed gets there, at 9 Gbit/s.
    """
    alone = [curve(delay, 0.5e9, 20e9) for delay in (0.0, 0.1, 0.19)]
    points = [
        Point(rate, {seed: one.points[place].paces[1] for seed, one in enumerate(alone)})
        for place, rate in enumerate([0.5e9, 20e9])
    ]
    together = SpeedCurve("a", {}, tuple(points))
    assert together.needed_between(0.5) == pytest.approx((1e9, 1e9 / 0.81))
    assert needed_speeds([together])[2][2:] == [
        "1.1 Gbit/s (1 to 1.2 Gbit/s)", "6.7 Gbit/s (4 to 17 Gbit/s)", "- (9 to > 20 Gbit/s)",
        "- (19 to > 20 Gbit/s)", "-",
    ]  # fmt: skip


def test_a_sweep_over_speeds(tmp_path: Path) -> None:
    """A ring of four passes six parts, each after the one before it. A segment of 1,448 bytes takes 1,514.

    The model has 650 numbers, so a part has 162 or 163.
    """
    part = 8 * 4e6 * 163 / 650
    (tmp_path / "x.yaml").write_text(SWEEP)
    done = command(tmp_path, "run", "x.yaml")
    assert done.returncode == 0, done.stderr
    assert "Workers compute for 90 % of their time with diloco from" in done.stdout
    found = pd.read_csv(tmp_path / "results" / "x" / "link_speed.csv").set_index(["rtt", "rate"])
    assert found["computing"].to_list() == pytest.approx([1.0] * 6)
    for rtt, delay in (("none", 0.0), ("long", 0.1)):  # there are two links between two workers
        for rate in (10e6, 100e6, 1e9):
            expected = 6 * (part * 1514 / 1448 / rate + delay)
            assert found["blocked"][rtt, rate] == pytest.approx(expected, rel=0.004)
            assert found["sent"][rtt, rate] == pytest.approx(6e6, rel=0.004)
    assert (tmp_path / "results" / "x" / "link_speed.md").read_text().startswith("| algorithm | rtt | 50 % |")
    assert (tmp_path / "results" / "x" / "sweep.png").exists()


def test_only_workers_that_have_begun_the_last_round_count(tmp_path: Path) -> None:
    """w0 begins three times: 2 s of computing, then 1 s without, then 4 s without. w1 is cut off before its third."""
    spans = [("w0", 0.0, 2.0), ("w0", 3.0, 5.0), ("w0", 9.0, 9.5), ("w1", 0.0, 2.0), ("w1", 3.0, 5.0)]
    MadeUp("a", 1, [(9.5, 0.5)], spans=[(node, "compute", start, end) for node, start, end in spans]).write(tmp_path)
    assert _paces(load_results(tmp_path, "demo")) == {"a": {1: Pace(computing=2.0, blocked=4.0, sent=0.0)}}


def test_workers_that_go_on_independently_all_count(tmp_path: Path) -> None:
    """w0 computes for 1 s at a time without a pause, and w1 for 1 s in every 4: on average 1 s of 2.5."""
    spans = [("w0", float(second), second + 1.0) for second in range(9)]
    spans += [("w1", float(second), second + 1.0) for second in (0, 4, 8)]
    MadeUp("a", 1, [(9.0, 0.5)], spans=[(node, "compute", start, end) for node, start, end in spans]).write(tmp_path)
    assert _paces(load_results(tmp_path, "demo")) == {"a": {1: Pace(computing=1.0, blocked=1.5, sent=0.0)}}
