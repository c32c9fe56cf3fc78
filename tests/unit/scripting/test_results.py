"""Tests for the frames, plots and other targets of `Results`."""

import math
from pathlib import Path

import pandas as pd
import pytest

import testbed as tb
from testbed.analysis.comparison import summarise
from testbed.analysis.measures.retarget import suggest_easier_target
from testbed.analysis.report.tables import build_result_table
from testbed.network.model import Channel, Link, Network, Site
from testbed.record.run_dir import RunDir
from testbed.spec.metric import METRICS
from tests.support.cli import call_without_report
from tests.support.result_factory import FakeRun, make_run_spec, write_demo_results

EXPERIMENT = """
name: other
network: {preset: star, workers: 2, links: {bandwidth: 5 Mbit/s, rtt: 40 ms}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 20 ms}
algorithms: [ssgd]
horizon: {time: 1 s, evaluate_every: 0.5 s, target: 80%}
engine: sim
"""


@pytest.mark.slow
def test_times_per_seed_and_leads(tmp_path: Path) -> None:
    write_demo_results(tmp_path)  # FedAvg takes 20, 22 and 24 s, and SSGD 50, 55 and 66 s
    FakeRun("never", 1, [(10.0, 0.5)]).write(tmp_path)
    RunDir.for_run(tmp_path, make_run_spec("never", 2)).fail("out of memory")
    results = tb.load(tmp_path / "demo")
    assert results.ranking == ["fedavg", "ssgd", "never"]
    times = results.times.set_index("algorithm")
    assert times["median"].tolist() == [22, 55, math.inf]
    assert sorted(times.loc["ssgd", "seed 1":]) == [50, 55, 66]
    by_run = results.runs.set_index(["algorithm", "seed"])["time_to_target"]
    assert sorted(by_run["fedavg"]) == [20, 22, 24]
    assert by_run["never", 1] == math.inf and math.isnan(by_run["never", 2])
    ssgd, never = results.leads.itertuples()
    assert (ssgd.speedup, ssgd.low, ssgd.high) == pytest.approx((2.5, 2.24, 3.05), abs=1e-3)  # see test_summary.py
    assert ssgd.verdict == "significant lead" and not ssgd.is_bound
    assert never.speedup == pytest.approx(120 / 22) and never.is_bound
    assert results.plot_speedups("SSGD").axes[0].get_xlabel() == "Speedup over SSGD"
    assert results.plot_peers() is None
    with pytest.raises(tb.UserError, match="choose one of fedavg, never, ssgd"):
        results.plot_timeline("typo")
    with pytest.raises(tb.UserError, match="no finished run of fedavg seed 9"):
        results.plot_traffic(seed=9)


@pytest.mark.slow
def test_sweep_at_another_target(tmp_path: Path) -> None:
    for workers in (2, 4):
        curve = [(1.0, 0.1), (5.0 * workers, 0.75), (50.0, 0.9)]
        FakeRun("a", 1, curve, [(2.0, 1000), (30.0, 500)], experiment=f"workers={workers}").write(tmp_path)
    results = tb.load(tmp_path)
    assert results.summary["bytes_to_target"].tolist() == [1500, 1500]
    easier = results.with_target(0.7)
    assert easier.times["median"].tolist() == [10, 20]
    assert easier.summary["bytes_to_target"].tolist() == [1000, 1000]
    second = results.configurations[1]
    assert second.folder == tmp_path / "workers=4"
    assert second.with_target(second.easier_target).answer == "a reaches 73% in 20 s."  # 10% + 0.9 x 70%
    with pytest.raises(tb.UserError, match=r"results\.configurations\[0\]"):
        results.plot_times()
    with pytest.raises(tb.UserError, match=r"^target: "):
        results.with_target("soon")


@pytest.mark.parametrize(
    ("scores", "expected"), [([3.0, 0.5], "1.2"), ([5.0, 2.0], "2.3"), ([3.0, math.inf], None), ([math.inf], None)]
)
def test_easier_target_for_a_loss(scores: list[float], expected: str | None) -> None:
    steps = pd.DataFrame({"algorithm": "a", "seed": 1, "score": scores})
    assert suggest_easier_target(steps, METRICS["loss"], 1.0) == expected


def test_easier_target_is_beyond_the_control() -> None:
    steps = pd.DataFrame({"algorithm": ["a", "a", "local", "local"], "seed": 1, "score": [0.1, 0.9, 0.1, 0.76]})
    steps["is_control"] = steps["algorithm"] == "local"
    assert suggest_easier_target(steps, METRICS["accuracy"], 0.8) == "78%"


def test_results_without_evaluations_have_no_plots(tmp_path: Path) -> None:
    FakeRun("a", 1, []).write(tmp_path)
    results = tb.load(tmp_path / "demo")
    assert [results.plot(), results.plot_times(), results.plot_timeline(), results.easier_target] == [None] * 4
    assert results.leads.empty and "<img" not in results._repr_html_()


def test_stored_results_of_an_edited_file_say_so(tmp_path: Path) -> None:
    file = tmp_path / "mine.yaml"
    file.write_text(EXPERIMENT)
    assert "has changed" not in str(call_without_report(tb.load_or_run, file, results=tmp_path / "results"))
    file.write_text(EXPERIMENT.replace("lr: 0.1", "lr: 0.25"))
    results = tb.load_or_run(file, results=tmp_path / "results")
    assert "mine.yaml has changed since it produced these results (workload)" in " ".join(str(results).split())


@pytest.mark.parametrize(
    ("metric", "score", "target", "text"),
    [
        ("accuracy", 323 / 359, 0.9, "89.97%"),
        ("accuracy", 323 / 359, 0.8, "90.0%"),
        ("accuracy", 0.899996, 0.9, "89.9996%"),
        ("accuracy", 0.7 + 0.1, 0.8, "80.0%"),
        ("accuracy", 0.9004, 0.9003, "90.04%"),
        ("loss", 0.50002, 0.5, "0.50002"),
        ("loss", math.inf, 0.5, "inf"),
        ("bleu:max", 29.9991, 30, "29.999"),
    ],
)
def test_rounding_keeps_a_score_on_its_side_of_the_target(metric: str, score: float, target: float, text: str) -> None:
    assert METRICS[metric].format_score(score, target) == text


def test_near_miss_is_not_printed_as_the_target(tmp_path: Path) -> None:
    FakeRun("a", 1, [(1.0, 0.1), (10.0, 0.7997)]).write(tmp_path)
    text = str(tb.load(tmp_path / "demo"))
    assert text.count("79.97%") == 2 and "80.0%" not in text  # the headline and the table


class RunWithReplicas(FakeRun):
    """The curve is that of the averaged model, and a worker's own model scores half as much."""

    def build_rows(self):
        rows = super().build_rows()
        mean = [row | {"node": "(mean)", "distance": 1.0} for row in rows["metrics"]]
        own = [row | {"node": "w0", "accuracy": row["accuracy"] / 2} for row in mean]
        return rows | {"metrics": mean + own}


def test_scores_have_only_the_ranked_model_of_each_run(tmp_path: Path) -> None:
    for workers in (2, 4):
        RunWithReplicas("a", 1, [(5.0, 0.7), (10.0 * workers, 0.9)], experiment=f"workers={workers}").write(tmp_path)
        FakeRun("b", 1, [(5.0, 0.6)], experiment=f"workers={workers}").write(tmp_path)
    results = tb.load(tmp_path)
    by_run = results.scores.query("time <= 30").groupby(["workers", "algorithm", "seed"])["score"].last()
    assert by_run.tolist() == [0.9, 0.6, 0.7, 0.6]
    losses = results.with_target("loss 0.5").scores
    assert set(losses["metric"]) == {"loss"} and set(losses["score"]) == {1.0}


class RunOnTwoSites(FakeRun):
    """Each message is sent three times: within the server's host, within its site, and from another site."""

    def build_rows(self):
        rows = super().build_rows()
        messages = [row | {"source": node} for row in rows["messages"] for node in ("monitor@ps", "w0", "relay@w1")]
        return rows | {"messages": messages}


def test_traffic_between_sites_omits_the_lan_and_ends_at_the_target(tmp_path: Path) -> None:
    sites = Site("near", ("ps", "w0")), Site("far", ("w1",))
    channel = Channel(1e6, 0.01)
    network = Network("pair", sites, (Link("near", "far", channel, channel),), ("w0", "w1"), "ps")
    for seed, size, accuracy in ((1, 2_000_000, 0.9), (2, 3_000_000, 0.9), (3, 1_000_000, 0.5)):
        RunOnTwoSites("a", seed, [(10.0, accuracy)], [(2.0, size), (30.0, 500)]).write(tmp_path, network)
    results = tb.load(tmp_path / "demo")
    (row,) = results.summary.itertuples()
    assert (row.bytes_to_target, row.bytes_between_sites) == (6e6, 3e6)  # the seed that misses counts as the largest
    by_pair = results.traffic.query("seed == 1").groupby(["source_site", "target_site"])["bytes"].sum()
    assert by_pair.to_dict() == {("far", "near"): 2_000_500, ("near", "near"): 2_000_500}
    table = build_result_table(summarise(results.records))
    assert table.rows[0][table.headings.index("Traffic between sites")].text == "3 MB"
