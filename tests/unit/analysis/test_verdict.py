"""Every output states the same verdict, and that verdict agrees with the times in its table."""

import html
import json
import math
import random
import re
from pathlib import Path
from statistics import median

import pytest

import testbed as tb
from testbed.analysis.exports import export, export_sweep
from testbed.analysis.figures.ranking_panel import list_rows
from testbed.analysis.report.build import write_report
from testbed.analysis.text.headline import state_verdict
from testbed.analysis.text.latex import escape_latex
from testbed.record.caveat import encode_caveat
from testbed.record.tables import write_rows
from testbed.runner.reporting.stored_runs import compare_directory
from testbed.terminal.console import render_blocks
from testbed.terminal.listener import format_result
from testbed.tools.dashboard.summary import load_summary
from tests.support.cli import call_without_report
from tests.support.generated_experiments import ALGORITHMS, generate_experiment, list_cases
from tests.support.result_factory import FakeRun

NAMES = {"nbsync": "NBSync", "netmax": "NetMax", "fedavg": "FedAvg", "adpsgd": "AD-PSGD", "ssgd": "SSGD"}
CLAIMS_A_WIN = re.compile(r"reaches .* first|tie for|\) reach |reaches \S+ in")


def write_times(directory: Path, times: dict[str, list[float]], experiment: str = "demo", engine="virtual") -> None:
    """Write runs that reach 80% at the given times, one for each seed."""
    for label, own in times.items():
        for seed, time in enumerate(own, start=1):
            curve = [(time, 0.9)] if math.isfinite(time) else [(100.0, 0.5)]
            FakeRun(label, seed, curve, [(1.0, 10**6)], experiment=experiment, engine=engine).write(directory)


def generate_times(number: int) -> dict[str, list[float]]:
    """Draw times from few values, so that ties, near ties and misses are common."""
    rng = random.Random(number)
    num_seeds = rng.choice([1, 2, 3])
    times = {}
    for label in [*rng.sample(ALGORITHMS, rng.randint(1, 3)), "local"]:
        typical = rng.choice([10.0, 11.0, 30.0, 60.0, math.inf])
        times[label] = [typical + rng.choice([0, 0, 0.5]) for _ in range(num_seeds)]
    return times


def check_verdict(verdict: str, medians: dict[str, float]) -> None:
    """Check a verdict against the median times of all rows."""
    control = medians["local"]
    best = min(time for label, time in medians.items() if label != "local")
    if CLAIMS_A_WIN.search(verdict) and not verdict.startswith("No "):
        first = min((label for label in medians if NAMES.get(label, "?") in verdict), key=medians.__getitem__)
        assert verdict.startswith(tuple(NAMES[label] for label in medians if medians[label] == medians[first]))
        assert medians[first] == best < control
    if "the control takes" in verdict:
        assert control <= best and math.isfinite(control)


def check_text_outputs(path: Path, out: Path) -> str:
    """Check the outputs that need no drawing, and return their verdict."""
    comparison = compare_directory(path)
    verdict = state_verdict(comparison.summary)
    results = tb.Results(comparison)
    for text in (render_blocks(format_result(comparison)), str(results), results.answer):
        assert text.startswith(verdict) and text.count(verdict) == 1
    _, markdown, latex = export(comparison.analysis, out)
    assert verdict in markdown.read_text().replace("\\", "")
    assert f"\\scriptsize {escape_latex(verdict)}" in latex.read_text()
    return verdict


def check_drawn_outputs(path: Path, out: Path, verdict: str) -> None:
    comparison = compare_directory(path)
    figure = comparison.plot()
    (title,) = figure.subfigs[0].texts
    assert " ".join(title.get_text().split()).startswith(verdict) and figure.caption.startswith(verdict)
    page = write_report(comparison.analysis, out / "report.html").read_text()
    assert f"<h1>{verdict}" in html.unescape(page)
    assert load_summary(path, (), "").headline.startswith(verdict)
    assert html.unescape(tb.Results(comparison)._repr_html_()).startswith(f"<p><strong>{verdict}")


@pytest.mark.parametrize("number", list_cases(8))
def test_verdict_follows_from_the_times(number: int, tmp_path: Path) -> None:
    times = generate_times(number)
    write_times(tmp_path, times)
    medians = {label: median(own) for label, own in times.items()}
    verdict = check_text_outputs(tmp_path / "demo", tmp_path)
    check_verdict(verdict, medians)
    control_wins = medians["local"] == min(medians.values()) < math.inf
    assert verdict.startswith("Reaching 80% needs no communication") == control_wins


@pytest.mark.exhaustive
@pytest.mark.parametrize("number", list_cases(8))
def test_all_outputs_of_simulated_experiments_state_one_verdict(number: int, tmp_path: Path) -> None:
    experiment = generate_experiment(number, "sim")
    experiment["algorithms"] = [*experiment["algorithms"][:2], "local"]
    if number % 2:  # the control then needs the average, or loses
        experiment["workload"]["partition"] = {"dirichlet": 0.1}
    results = call_without_report(tb.run, experiment, results=tmp_path, jobs=1, progress=False)
    verdict = check_text_outputs(results.folder, tmp_path)
    check_verdict(verdict, results.runs.groupby("algorithm")["time_to_target"].median().to_dict())
    check_drawn_outputs(results.folder, tmp_path, verdict)


def test_winning_control_has_the_first_bar_and_no_algorithm_leads(tmp_path: Path) -> None:
    write_times(tmp_path, {"fedavg": [10.0, 10.0, 11.0], "ssgd": [40.0, 41.0, 42.0], "local": [8.0, 8.0, 9.0]})
    comparison = compare_directory(tmp_path / "demo")
    assert [(row.label, row.value) for row in list_rows(comparison.analysis, 10)] == [
        ("local", 8.0),
        ("fedavg", 10.0),
        ("ssgd", 41.0),
    ]
    results = tb.Results(comparison)
    assert "significant" not in str(results) and "Warning: Reaching" not in str(results)
    verdicts = results.summary.set_index("algorithm")["verdict"].to_dict()
    assert verdicts == {"fedavg": "", "ssgd": "", "local": "no communication needed"}
    assert list(results.leads["verdict"]) == ["no communication needed"]


def test_headline_mentions_a_control_that_is_slower_by_less_than_one_evaluation(tmp_path: Path) -> None:
    write_times(tmp_path, {"fedavg": [10.0], "local": [11.0]})
    headline, *rest = format_result(compare_directory(tmp_path / "demo"))
    assert "in 11 s without communicating. No algorithm is clearly faster" in headline
    assert "clearly faster" not in render_blocks(rest)


@pytest.mark.slow
def test_sweep_names_ties_and_counts_wins_of_the_control(tmp_path: Path) -> None:
    write_times(tmp_path, {"fedavg": [9.0], "ssgd": [34.0], "nbsync": [10.0], "local": [90.0]}, "case=a")
    write_times(tmp_path, {"fedavg": [9.0], "ssgd": [34.0], "nbsync": [20.0], "local": [5.0]}, "case=b")
    write_times(tmp_path, {"fedavg": [9.0], "ssgd": [34.0], "nbsync": [20.0], "local": [90.0]}, "case=c")
    comparison = compare_directory(tmp_path)
    texts = [path.read_text() for path in export_sweep(comparison.sweep, tmp_path)]
    for text in (render_blocks(format_result(comparison)), *texts):
        text = text.replace("\\", "")
        assert "FedAvg, NBSync (too close to call)" in text and "no communication needed" in text
        assert "FedAvg reaches 80% first in 1 of 3 configurations; in 1 more, the fastest algorithms are" in text
        assert "; in 1 more, it needs no communication." in text
    assert "clearly faster" not in render_blocks(format_result(comparison))


def test_sweep_that_only_the_control_wins_says_so_first(tmp_path: Path) -> None:
    for name in ("case=a", "case=b"):
        write_times(tmp_path, {"fedavg": [9.0], "local": [5.0]}, name)
    assert tb.load(tmp_path).answer == "Reaching 80% needs no communication in both configurations."


def test_latex_quotes_warnings_by_consequence_and_once(tmp_path: Path) -> None:
    """The long warning that the error could change the winner outranks a short one that an algorithm raised."""
    write_times(tmp_path, {"fedavg": [10.0], "ssgd": [14.0]}, engine="sim")
    row = {"time": 1.0, "node": "ps", "name": encode_caveat("warning", "late", ""), "peer": "", "value": 1.0}
    write_rows(tmp_path / "demo/ssgd/seed=1/notes.parquet", "notes", [row])
    latex = export(compare_directory(tmp_path / "demo").analysis, tmp_path)[2].read_text()
    (note,) = (line for line in latex.splitlines() if line.startswith(r"\raggedright\scriptsize"))
    assert "untuned" in note and "could change the winner" in note and "late" not in note.split()
    assert note.lower().count("simulated") == 1 and "1 more warning" in note


@pytest.mark.parametrize("target", [{"accuracy": 0.7}, {"accuracy": "70%"}, json.dumps({"accuracy": 0.7}), 0.7, "70%"])
def test_target_has_the_forms_of_the_file(target: object, tmp_path: Path) -> None:
    FakeRun("fedavg", 1, [(5.0, 0.75), (10.0, 0.9)]).write(tmp_path)
    results = tb.load(tmp_path / "demo")
    assert results.with_target(target).answer == "FedAvg reaches 70% in 5 s."
    with pytest.raises(tb.UserError, match="a single target"):
        results.with_target({"accuracy": 0.7, "loss": 1})
