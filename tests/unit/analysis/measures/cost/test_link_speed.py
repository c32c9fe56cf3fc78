"""Tests for required-bandwidth estimates: interpolation, the ideal link and an end-to-end sweep."""

import math
from dataclasses import replace
from pathlib import Path

import pandas as pd
import pytest

from testbed.analysis.figures.sweeps.link_speed import group_panels
from testbed.analysis.measures.cost.link_speed import BandwidthCurve, BandwidthPoint, RoundStats, _measure_runs
from testbed.analysis.text.link_speed import build_bandwidth_rows, format_bandwidth, format_bandwidth_headline
from testbed.record.results import load_results
from tests.support.cli import run_cli
from tests.support.result_factory import FakeRun

SWEEP = """\
network: {preset: star, workers: 4, links: {bandwidth: 1 Mbit/s, rtt: 10 ms}}
workload: {data: digits, model: softmax, batch_size: 8, lr: 0.1, payload: 200 kB}
compute: {step: 50 ms}
matrix:
  network.links.rtt: {none: 0 ms, long: 100 ms}
  network.links.bandwidth: [5 Mbit/s, 500 kbit/s, 50 Mbit/s]
algorithms: [{diloco: {local_steps: 20}}]
horizon: {rounds: 3, time: 1 h, evaluate_every: 1 h, target: 99%}
engine: sim
sim: {slow_start: false}
"""


def make_curve(delay: float, *rates: float) -> BandwidthCurve:
    """Build a curve for rounds with 1 s of compute and 125 MB of traffic, which takes 1 s at 1 Gbit/s."""
    rounds = [(rate, RoundStats(1.0, 1e9 / rate + delay, 125e6)) for rate in rates]
    return BandwidthCurve(
        "a", {"delay": f"{delay:g} s"}, tuple(BandwidthPoint(rate, {1: stats}) for rate, stats in rounds)
    )


def test_interpolation_is_exact_for_linear_transfer_time() -> None:
    """The budget for sending 1 Gbit, including latency, is 1 s at 50% utilisation and 0.25 s at 80%."""
    slow = make_curve(0.1, 0.5e9, 20e9)
    assert slow.required_bandwidth(0.5) == pytest.approx(1e9 / 0.9)
    assert slow.required_bandwidth(0.8) == pytest.approx(1e9 / 0.15)
    assert math.isinf(slow.required_bandwidth(0.9))  # budget 0.11 s; the transfer takes 0.15 s at 20 Gbit/s
    assert slow.required_bandwidth(0.3) == 0  # budget 2.33 s; the transfer takes 2.1 s at 0.5 Gbit/s
    assert slow.interpolate(1e9) == pytest.approx(1 / 2.1)


def test_ideal_link_ignores_latency() -> None:
    slow = make_curve(0.1, 0.5e9, 20e9)
    assert slow.ideal_bandwidth(0.5) == pytest.approx(1e9)
    assert slow.ideal_bandwidth(0.99) == pytest.approx(99e9)
    assert slow.ideal_utilisation(4e9) == pytest.approx(0.8)


def test_headline_and_table() -> None:
    curves = [make_curve(0.0, 0.5e9, 20e9), make_curve(0.1, 0.5e9, 20e9)]
    assert format_bandwidth_headline(curves) == (
        "a reaches 90% compute utilisation at 9 Gbit/s (0 s); 20 Gbit/s is not enough with 0.1 s."
    )
    assert format_bandwidth_headline([make_curve(0.0, 20e9), make_curve(0.05, 5e9, 20e9)]) == (
        "a reaches 90% compute utilisation at 16 Gbit/s (0.05 s), and even at 20 Gbit/s (0 s)."
    )
    assert build_bandwidth_rows(curves) == [
        ["algorithm", "delay", "50%", "80%", "90%", "95%", "99%"],
        ["a", "formula", "1 Gbit/s", "4 Gbit/s", "9 Gbit/s", "19 Gbit/s", "99 Gbit/s"],
        ["", "0 s", "1 Gbit/s", "4 Gbit/s", "9 Gbit/s", "19 Gbit/s", "-"],
        ["", "0.1 s", "1.1 Gbit/s", "6.7 Gbit/s", "-", "-", "-"],
    ]
    assert [format_bandwidth(rate) for rate in (999e6, 994e6, 12.4e3, 3)] == [
        "1 Gbit/s",
        "990 Mbit/s",
        "12 kbit/s",
        "3 bit/s",
    ]


def test_formula_follows_an_axis_that_changes_traffic() -> None:
    """A tenth of the traffic needs a tenth of the bandwidth."""
    points = tuple(BandwidthPoint(rate, {1: RoundStats(1.0, 1e8 / rate, 12.5e6)}) for rate in (0.5e8, 20e9))
    rows = build_bandwidth_rows([make_curve(0.0, 0.5e9, 20e9), BandwidthCurve("a", {"delay": "small"}, points)])
    assert [row[:3] for row in rows[1:]] == [
        ["a", "formula", "1 Gbit/s"], ["", "0 s", "1 Gbit/s"],
        ["", "formula", "100 Mbit/s"], ["", "small", "100 Mbit/s"],
    ]  # fmt: skip


def test_lines_compare_the_last_axis_if_there_is_one_algorithm() -> None:
    def list_lines(curves):
        return {title: list(lines) for title, lines in group_panels(curves).items()}

    curve = make_curve(0.0, 0.5e9, 20e9)
    curves = [replace(curve, axis_values={"rtt": rtt, "tcp": tcp}) for rtt in "12" for tcp in ("cubic", "bbr")]
    assert list_lines(curves) == {"1": ["cubic", "bbr"], "2": ["cubic", "bbr"]}
    assert list_lines([curves[0], replace(curves[0], algorithm="b")]) == {"1, cubic": ["a", "b"]}
    assert list_lines([replace(curve, axis_values={})]) == {"": ["a"]}


def test_bandwidth_interval_over_seeds() -> None:
    """The three seeds have latencies of 0, 0.1 and 0.19 s.

    They need 1, 1.11 and 1.23 Gbit/s for 50% utilisation, and 4, 6.67 and 16.7 Gbit/s for 80% (a 0.25 s budget). Only
    the first reaches 90% (0.111 s), at 9 Gbit/s.
    """
    curves = [make_curve(delay, 0.5e9, 20e9) for delay in (0.0, 0.1, 0.19)]
    points = [
        BandwidthPoint(rate, {seed: single.points[index].by_seed[1] for seed, single in enumerate(curves)})
        for index, rate in enumerate([0.5e9, 20e9])
    ]
    combined = BandwidthCurve("a", {}, tuple(points))
    assert combined.bandwidth_interval(0.5) == pytest.approx((1e9, 1e9 / 0.81))
    assert build_bandwidth_rows([combined])[2][2:] == [
        "1.1 Gbit/s (1 to 1.2 Gbit/s)", "6.7 Gbit/s (4 to 17 Gbit/s)", "- (9 to > 20 Gbit/s)",
        "- (19 to > 20 Gbit/s)", "-",
    ]  # fmt: skip


@pytest.mark.exhaustive
def test_bandwidth_sweep(tmp_path: Path) -> None:
    """Ring all-reduce over four workers sends six chunks in sequence, with 1,514 wire bytes per 1,448 of payload.

    The model has 650 parameters, so a chunk has 162 or 163. A vector of this size is not pipelined.
    """
    chunk_bits = 8 * 2e5 * 163 / 650
    (tmp_path / "x.yaml").write_text(SWEEP)
    process = run_cli(tmp_path, "run", "x.yaml")
    assert process.returncode == 0, process.stderr
    assert "DiLoCo reaches 90% compute utilisation at" in process.stdout
    frame = pd.read_csv(tmp_path / "results" / "x" / "link_speed.csv").set_index(["rtt", "rate"])
    assert frame["computing"].to_list() == pytest.approx([1.0] * 6)
    for rtt, delay in (("none", 0.0), ("long", 0.1)):  # there are two links between two workers
        for rate in (0.5e6, 5e6, 50e6):
            expected = 6 * (chunk_bits * 1514 / 1448 / rate + delay)
            assert frame["blocked"][rtt, rate] == pytest.approx(expected, rel=0.004)
            assert frame["sent"][rtt, rate] == pytest.approx(3e5, rel=0.004)
    table = (tmp_path / "results" / "x" / "link_speed.md").read_text()
    assert table.startswith("| algorithm | rtt | 50% |")
    assert "omits TCP" in table and frame["caveats"].str.contains("omits TCP").all()
    assert (tmp_path / "results" / "x" / "sweep.png").exists()


def test_excludes_workers_that_missed_last_round(tmp_path: Path) -> None:
    """Worker w0 computes for 2 s per round and idles for 1 s, then 4 s. Worker w1 does not start round three."""
    spans = [("w0", 0.0, 2.0), ("w0", 3.0, 5.0), ("w0", 9.0, 9.5), ("w1", 0.0, 2.0), ("w1", 3.0, 5.0)]
    FakeRun("a", 1, [(9.5, 0.5)], spans=[(node, "compute", start, end) for node, start, end in spans]).write(tmp_path)
    assert _measure_runs(load_results(tmp_path, "demo")) == {"a": {1: RoundStats(computing=2.0, blocked=4.0, sent=0.0)}}


def test_includes_all_asynchronous_workers(tmp_path: Path) -> None:
    """Worker w0 computes 1 s steps back to back and w1 one every 4 s, so the mean round is 2.5 s."""
    spans = [("w0", float(second), second + 1.0) for second in range(9)]
    spans += [("w1", float(second), second + 1.0) for second in (0, 4, 8)]
    FakeRun("a", 1, [(9.0, 0.5)], spans=[(node, "compute", start, end) for node, start, end in spans]).write(tmp_path)
    assert _measure_runs(load_results(tmp_path, "demo")) == {"a": {1: RoundStats(computing=1.0, blocked=1.5, sent=0.0)}}


def test_excludes_a_worker_that_is_blocked_after_an_overlapped_first_round(tmp_path: Path) -> None:
    """Both workers start round two at once. Only w0 gets further, with a round every 10 s."""
    starts = {"w0": [0.0, 1.0, 11.0, 21.0], "w1": [0.0, 1.0]}
    spans = [(node, "compute", start, start + 1) for node in starts for start in starts[node]]
    FakeRun("a", 1, [(22.0, 0.5)], spans=spans).write(tmp_path)
    assert _measure_runs(load_results(tmp_path, "demo")) == {"a": {1: RoundStats(computing=1.0, blocked=9.0, sent=0.0)}}
