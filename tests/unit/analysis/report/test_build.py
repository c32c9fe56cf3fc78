"""Tests for the HTML report, based on parsing its output."""

import json
from dataclasses import dataclass, field, replace
from html.parser import HTMLParser
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from testbed.analysis.comparison import Comparison, summarise
from testbed.analysis.measures.peer_selection import count_pulls
from testbed.analysis.report.build import write_report as write_page
from testbed.analysis.report.curves import plot_scores
from testbed.analysis.report.plotly_helpers import downsample
from testbed.analysis.text.headline import format_headline
from testbed.record import Results, load_results
from testbed.record.run_dir import RunDir
from testbed.record.tables import write_rows
from testbed.runner.reporting.comparison import write_report
from testbed.runner.reporting.stored_runs import compare_directory, compare_experiment
from tests.support.result_factory import FakeRun, build_star, make_run_spec, write_demo_results

pytestmark = pytest.mark.exhaustive

HTML_INJECTION = "</script><img src=x onerror=alert(1)>"
VOID_TAGS = {"meta", "br", "img", "link"}


@dataclass
class ReportParser(HTMLParser):
    """HTML parser that collects text by tag, and references to external resources."""

    texts: dict[str, list[str]] = field(default_factory=dict)
    loads: list[tuple[str, str]] = field(default_factory=list)
    tags: set[str] = field(default_factory=set)
    open: list[str] = field(default_factory=list)

    def __post_init__(self) -> None:
        super().__init__()

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.tags.add(tag)
        links = [(name, url) for name, url in attrs if name in ("src", "href", "srcset")]
        self.loads += [(tag, name) for name, url in links if url[0] != "#" and url != "data:,"]
        self.handle_data(" ")  # separate adjacent cells
        if tag not in VOID_TAGS:
            self.open.append(tag)
            self.texts.setdefault(tag, []).append("")

    def handle_endtag(self, tag: str) -> None:
        assert self.open.pop() == tag

    def handle_data(self, data: str) -> None:
        for tag in dict.fromkeys(self.open):
            self.texts[tag][-1] += data

    @property
    def rows(self) -> list[str]:
        return [" ".join(row.split()) for row in self.texts["tr"]]

    @property
    def figures(self) -> dict[str, Any]:
        charts: dict[str, Any] = json.loads(self.texts["script"][0])
        return charts


def parse_report(results: Results, directory: Path) -> ReportParser:
    return parse_page(write_page(results, directory / "page" / "report.html"))


def parse_page(path: Path) -> ReportParser:
    page = ReportParser()
    page.feed(path.read_text("utf-8"))
    page.close()
    assert page.open == [] and page.loads == []  # well-formed and self-contained
    return page


def test_contains_headline_table_and_charts(tmp_path: Path) -> None:
    write_demo_results(tmp_path)
    results = load_results(tmp_path, "demo")
    page = parse_report(results, tmp_path)
    assert page.texts["h1"] == [format_headline(summarise(results))]
    # fedavg: 20, 22, 24 s; ssgd: 50, 55, 66 s; 55 / 22 = 2.5
    rows = page.rows
    assert rows[0].startswith("Algorithm Time to 80% Range over seeds Untuned speedup over SSGD 95% CI of speedup")
    assert rows[1].startswith("FedAvg 22 s 20 to 24 s 2.5x")
    assert rows[2] == "SSGD 55 s 50 to 66 s baseline - 8 MB 8 MB 81.0%"
    assert {"score-time", "score-sent", "score-rounds", "speedup", "phases-0"} <= set(page.figures)


def test_curves_show_median_in_figure_colours(tmp_path: Path) -> None:
    write_demo_results(tmp_path)
    results = load_results(tmp_path, "demo")
    chart = plot_scores(Comparison(results))[0].figure
    line = next(trace for trace in chart.data if trace.legendgroup == "fedavg" and trace.line.width == 2)
    assert line.line.color == "#D55E00"  # the colour of FedAvg in every output
    scores = dict(zip(line.x.tolist(), line.y.tolist(), strict=True))
    assert scores[10.0] == pytest.approx(0.5)
    assert scores[22.0] == pytest.approx(0.8)  # the median of 0.8, 0.8 and 0.5: seed 3 crosses at 24 s
    assert scores[120.0] == pytest.approx(0.92)  # of 0.91, 0.92 and 0.93, held until the horizon


def test_downsampling_keeps_original_points() -> None:
    points = np.arange(10_000.0) ** 2
    sampled = downsample(points, 100)
    assert len(sampled) == 100 and sampled[0] == points[0] and sampled[-1] == points[-1]
    assert set(sampled) <= set(points)
    assert downsample(points[:100], 100).tolist() == points[:100].tolist()


def test_escapes_recorded_text(tmp_path: Path) -> None:
    FakeRun("fedavg", 1, [(10.0, 0.9)], [(1.0, 10**6)], [(HTML_INJECTION, "compute", 0.0, 5.0)]).write(tmp_path)
    RunDir.for_run(tmp_path, make_run_spec("fedavg", 2)).fail(HTML_INJECTION)
    page = parse_report(load_results(tmp_path, "demo"), tmp_path)
    assert "img" not in page.tags
    assert any(HTML_INJECTION in reason for reason in page.texts["li"])
    names = [trace["y"] for trace in page.figures["phases-0"]["data"]]
    assert names[0] == ["&lt;/script&gt;&lt;img src=x onerror=alert(1)&gt;"]  # Plotly also interprets HTML


def test_warns_about_unfinished_run(tmp_path: Path) -> None:
    FakeRun("fedavg", 1, [(10.0, 0.5)], engine="sim").write(tmp_path)
    RunDir.for_run(tmp_path, make_run_spec("fedavg", 2)).begin(make_run_spec("fedavg", 2), {})
    page = parse_report(load_results(tmp_path, "demo"), tmp_path)
    assert page.texts["h1"][0].startswith("Partial result, from 1 of 2 runs. FedAvg does not reach 80% within 120 s")
    text = " ".join(page.texts["div"])
    assert "FedAvg seed 2 (unfinished)" in text
    assert "Simulated times." in next(tmp_path.rglob("*.html")).read_text()
    assert "speedup" not in page.figures


def test_censored_algorithm_has_bound(tmp_path: Path) -> None:
    FakeRun("fedavg", 1, [(30.0, 0.9)]).write(tmp_path)
    FakeRun("ssgd", 1, [(30.0, 0.1)]).write(tmp_path)
    FakeRun("silent", 1, []).write(tmp_path)
    page = parse_report(load_results(tmp_path, "demo"), tmp_path)
    cells = {row.split()[0]: row for row in page.rows[:4]}
    assert cells["FedAvg"].startswith("FedAvg 30 s > 4.0x")  # 30 s versus more than 120 s
    assert cells["SSGD"].startswith("SSGD > 120 s")
    assert "No evaluated model: silent" in " ".join(page.texts["p"])
    assert [(bar["x"], bar["y"]) for bar in page.figures["speedup"]["data"]] == [([4.0], ["FedAvg  &gt; 4.0x"])]


def test_report_without_finished_runs(tmp_path: Path) -> None:
    RunDir.for_run(tmp_path, make_run_spec("fedavg", 1)).fail("no memory")
    failed = load_results(tmp_path, "demo")
    for results in (failed, replace(failed, specs={})):
        page = parse_report(results, tmp_path)
        assert page.texts["h1"] == ["No run of demo has finished."]
        assert any("no memory" in reason for reason in page.texts["li"])


def test_describes_builtin_algorithms(tmp_path: Path) -> None:
    write_demo_results(tmp_path)
    comparison = compare_experiment(tmp_path / "demo")
    assert comparison is not None
    list(write_report(comparison))
    page = (tmp_path / "demo" / "report.html").read_text("utf-8")
    assert page.count("Federated averaging: local SGD with synchronous model averaging.") == 1


def test_shows_fidelity_errors_and_versions(tmp_path: Path) -> None:
    directory = FakeRun("fedavg", 1, [(10.0, 0.9)]).write(tmp_path)
    rtts = [{"measured": 0.02004, "expected": 0.02}, {"measured": 0.01997, "expected": 0.02}]  # 40 and 30 us
    flows = [{"measured": 9.95e6, "expected": 10e6}]  # 0.5%
    (directory.path / "fidelity.json").write_text(json.dumps({"round_trips": rtts, "goodputs": flows}))
    (directory.path / "env.json").write_text(json.dumps({"python": "3.11.2", "packages": {"torch": "2.13.0"}}))
    page = parse_report(load_results(tmp_path, "demo"), tmp_path)
    assert any(
        "RTT error was 0.04 ms (0.1 ms allowed)" in text and "0.5% (1% allowed)" in text for text in page.texts["p"]
    )
    assert page.texts["dd"] == ["3.11.2", "2.13.0"]
    assert not page.texts.get("code")  # no command was recorded


LOSSY = {
    "round_trips": [
        {"measured": 0.0212, "expected": 0.02, "uncertainty": 0.0005},  # 1.2 ms off, within four standard errors
        {"measured": None, "expected": 0.02, "uncertainty": 0.0},
    ],
    "goodputs": [{"measured": 2e6, "expected": None}, {"measured": 9.9e6, "expected": 10e6}],
}


@pytest.mark.parametrize(
    ("record", "expected", "cells"),
    [
        (
            LOSSY,
            [
                "RTT error was 1.2 ms (0.1 ms allowed, plus sampling error from jitter). 1 probe got no reply.",
                "goodput error was 1% (1%",
            ],
            "1.2 ms 1%",
        ),
        ({"goodputs": [{"measured": 2e6, "expected": None}]}, ["Bulk transfers were not compared"], "not measured not"),
        (
            {"round_trips": [{"measured": 1e-5, "expected": 0.0}]},
            ["RTT error was 0.01 ms (0.1 ms"],
            "0.01 ms not compared",
        ),
        ({"round_trips": [{"measured": None, "expected": 0.02}]}, ["No RTT could be measured."], "not measured"),
    ],
)
def test_reports_missing_fidelity_measurements(
    tmp_path: Path, record: dict[str, Any], expected: list[str], cells: str
) -> None:
    directory = FakeRun("fedavg", 1, [(10.0, 0.9)]).write(tmp_path)
    (directory.path / "fidelity.json").write_text(json.dumps(record))
    page = parse_report(load_results(tmp_path, "demo"), tmp_path)
    text = next(text for text in page.texts["p"] if text.startswith("Before training, 1 of 1 runs measured"))
    assert all(part in text for part in expected) and "nan" not in text
    assert " ".join(page.texts["tr"][-1].split()).startswith(f"FedAvg seed 1 {cells}")


def test_confidence_interval_is_shown_if_it_differs_from_the_range(tmp_path: Path) -> None:
    """The sign test excludes the extremes from nine seeds: 2 * (1 + 9) / 2^9 < 5%."""
    for seed in range(1, 8):
        FakeRun("fedavg", seed, [(10.0 * seed, 0.9)]).write(tmp_path)
    rows = parse_report(load_results(tmp_path, "demo"), tmp_path).rows
    assert "CI of time" not in rows[0] and rows[1].startswith("FedAvg 40 s 10 to 70 s")
    for seed in (8, 9):
        FakeRun("fedavg", seed, [(10.0 * seed, 0.9)]).write(tmp_path)
    rows = parse_report(load_results(tmp_path, "demo"), tmp_path).rows
    assert rows[0].startswith("Algorithm Time to 80% Range over seeds 95% CI of time")
    assert rows[1].startswith("FedAvg 50 s 10 to 90 s 20 to 80 s")


@pytest.mark.draws
def test_sweep_has_a_report_and_a_latex_table(tmp_path: Path) -> None:
    for rate, time in ((5, 200.0), (50, 15.0)):  # the horizon is 120 s
        for label, reached in (("fedavg", 30.0), ("ssgd", time)):
            FakeRun(label, 1, [(10.0, 0.4), (reached, 0.9)], experiment=f"rate={rate}").write(tmp_path)
    comparison = compare_directory(tmp_path)
    page = parse_page(list(write_report(comparison))[-1])
    assert page.texts["h1"][0].startswith("FedAvg reaches 80% first in 1 of 2 configurations, SSGD in 1.")
    assert page.rows[1:3] == ["5 30 s > 120 s FedAvg (uncertain) > 4.0x", "50 30 s 15 s SSGD (uncertain) 2.0x"]
    traces = page.figures["sweep-0"]["data"]
    assert {trace["name"] for trace in traces} == {"FedAvg", "SSGD"}
    assert "Triangles at the top: target not reached." in page.texts["p"]
    directory, _ = comparison.write_paper()
    assert "\\begin{tabular}" in (directory / "sweep.tex").read_text()


def test_lists_the_trials_of_this_experiment(tmp_path: Path) -> None:
    FakeRun("fedavg", 1, [(10.0, 0.9)]).write(tmp_path)
    (tmp_path / "demo/trials.csv").write_text(
        "experiment,algorithm,settings,time,time_limit,score,diverged,selected,directory\n"
        'demo,fedavg,"{""lr"": 0.1}",12,120,0.8,False,True,a\n'
        'demo,fedavg,"{""lr"": 0.01}",,14,0.5,False,False,b\n'
        'demo,fedavg,"{""lr"": 10}",,14,,True,False,c\n'
        'other,fedavg,"{""lr"": 7}",1,14,0.9,False,True,d\n'
    )
    rows = parse_report(load_results(tmp_path, "demo"), tmp_path).rows
    first = rows.index("Trial Time to target lr Final accuracy Outcome") + 1
    assert rows[first : first + 3] == ["1 12 s 0.1 80.0% selected", "2 > 14 s 0.01 50.0% -", "3 > 14 s 10 - diverged"]
    assert not rows[first + 3].startswith("4")


def test_counts_pulls_by_the_bandwidth_at_their_time(tmp_path: Path) -> None:
    """w0 pulls once before its policy and three times after it. w2's uplink slows from 100 to 5 Mbit/s at 25 s."""
    run = FakeRun("netmax", 1, [(10.0, 0.9)]).write(tmp_path, build_star((50e6, 1e6, 100e6)))
    notes = [(5.0, "w0", "chance", peer, value) for peer, value in (("w0", 0.5), ("w1", 0.1), ("w2", 0.4))]
    notes += [
        (time, "w0", "weight", peer, 0.5) for time, peer in ((1.0, "w1"), (10.0, "w2"), (20.0, "w2"), (30.0, "w2"))
    ]
    rows = [dict(zip(("time", "node", "name", "peer", "value"), note, strict=True)) for note in notes]
    write_rows(run.table_path("notes"), "notes", rows)
    unchanged = {"delay": 0.03, "queue": 10**6, "loss": 0.0, "jitter": 0.0, "discipline": "fifo"}
    write_rows(run.table_path("changes"), "changes", [{"time": 25.0, "port": "s2>centre", "rate": 5e6, **unchanged}])
    results = load_results(tmp_path, "demo")
    pulls = count_pulls(results, "netmax").set_index("bandwidth")[["uniform", "planned", "observed"]]
    assert pulls.loc[1e6].tolist() == pytest.approx([2.0, 0.5 + 3 * 0.2, 1])
    assert pulls.loc[5e6].tolist() == pytest.approx([0.5, 0.8, 1])
    assert pulls.loc[50e6].tolist() == pytest.approx([1.5, 0.5 + 2 * 0.8, 2])
    text = " ".join(parse_report(results, tmp_path).texts["p"])
    assert "100% of pulls cross an avoidable slow link (uniform selection: 50%)" in text  # the only pull after 25 s


def test_aggregates_many_workers(tmp_path: Path) -> None:
    spans = [(f"w{rank}", "compute", 0.0, 60.0 if rank % 2 else 120.0) for rank in range(100)]
    FakeRun("fedavg", 1, [(10.0, 0.9)], spans=spans).write(tmp_path, build_star((10e6,) * 100))
    page = parse_report(load_results(tmp_path, "demo"), tmp_path)
    assert [trace["y"] for trace in page.figures["phases-0"]["data"]] == [["mean"]] * 3
    assert any("compute 75% of the time and wait 25%. The timeline omits 60 nodes." in text for text in page.texts["p"])
