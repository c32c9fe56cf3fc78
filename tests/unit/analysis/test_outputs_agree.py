"""Tests that the terminal, report, figures, tables and dashboard show the same comparison."""

import html
import re
from collections import Counter
from collections.abc import Callable
from functools import cache
from pathlib import Path
from typing import Any

import pytest

import testbed as tb
from testbed.analysis import comparison as comparison_module
from testbed.analysis.comparison import Comparison
from testbed.analysis.exports import export
from testbed.analysis.figures.paper.render import EXPERIMENT_PLOTS
from testbed.analysis.figures.paper.speedups import plot_speedups
from testbed.analysis.figures.sweeps.sweep import plot_sweep
from testbed.analysis.figures.timeline import timeline
from testbed.analysis.report.build import write_report
from testbed.analysis.text.sweep import describe_sweep
from testbed.record import load_results
from testbed.record.caveat import PROBLEMS, SEVERITIES, encode_caveat
from testbed.record.run_dir import RunDir
from testbed.record.tables import write_rows
from testbed.runner.reporting.comparison import retarget_comparison
from testbed.runner.reporting.stored_runs import compare_directory
from testbed.tools.dashboard.summary import load_summary
from testbed.tools.studies.pages.claims import StudySummary, render_experiments
from testbed.tools.trackers.tracked_run import build_tracked_runs
from tests.support.cli import call_without_report
from tests.support.result_factory import FakeRun, make_run_spec, write_demo_results

pytestmark = pytest.mark.exhaustive

SECTIONS = {
    "network": {"preset": "star", "workers": 2, "links": {"bandwidth": "10 Mbit/s", "rtt": "20 ms"}},
    "workload": {"data": "digits", "model": "softmax", "batch_size": 8, "lr": 0.1, "payload": "200 kB"},
    "compute": {"step": "100 ms"},
    "horizon": {"time": "2 s", "evaluate_every": "1 s", "target": "99%"},
}


def simulate(directory: Path, **sections: object) -> tb.Results:
    return call_without_report(
        tb.run, {"name": "x", **SECTIONS, **sections}, engine="sim", results=directory, jobs=1, progress=False
    )


def flatten(text: str) -> str:
    """Undo line wrapping."""
    return " ".join(text.split())


def read_html(path: Path) -> str:
    """Return the visible text of a page."""
    page = re.sub(r"<(script|style).*?</\1>", "", path.read_text(), flags=re.DOTALL)
    return flatten(html.unescape(re.sub(r"<[^>]*>", " ", page)))


def test_paper_tables_warn_about_message_sizes(tmp_path: Path) -> None:
    _, *tables = export(simulate(tmp_path, algorithms=["powersgd"]).records, tmp_path / "paper")
    for table in tables:
        assert (
            "Message sizes follow the trained model's tensor shapes, not the payload's (PowerSGD)" in table.read_text()
        )


def test_sweep_table_has_the_caveats_of_its_configurations(tmp_path: Path) -> None:
    matrix = {"network.links.bandwidth": ["1 kbit/s", "10 Mbit/s"]}
    text = flatten(str(simulate(tmp_path, algorithms=["ssgd"], matrix=matrix)))
    assert "=1 kbit/s: No model was delivered within 2 s (SSGD)" in text
    assert text.count("No model was delivered") == text.count("Simulated times") == 1


def test_baseline_is_the_slowest_algorithm_even_if_it_misses_the_target(tmp_path: Path) -> None:
    """FedAvg takes 22 s, SSGD 55 s and `never` more than 120 s: 120 / 22 = 5.45."""
    write_demo_results(tmp_path)
    for seed in (1, 2, 3):
        FakeRun("never", seed, [(10.0, 0.5)]).write(tmp_path)
    results = load_results(tmp_path, "demo")
    assert "> 5.4x" in str(tb.load(tmp_path / "demo"))
    assert "> 5.45" in export(results, tmp_path)[1].read_text()
    report = read_html(write_report(results, tmp_path / "report.html"))
    assert "speedup over never" in report and "FedAvg 22 s 20 to 24 s > 5.4x" in report
    assert "> 5.45x" in [text.get_text() for text in plot_speedups(results).axes[0].texts]


CAVEATS = {
    "error": ["No model was delivered within 120 s (SSGD)", "FedAvg: the model diverged; lower the learning rate"],
    "warning": ["FedAvg: a round was skipped"],
    "note": ["FedAvg: updates are clipped"],
}


@pytest.fixture(scope="module")
def sweep_dir(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A simulated sweep in whose first configuration FedAvg raises three caveats and SSGD delivers nothing."""
    root = tmp_path_factory.mktemp("results") / "sweep"
    curve, spans = [(10.0, 0.5), (20.0, 0.9)], [("w0", "compute", 0.0, 5.0), ("w0", "recv", 5.0, 9.0)]
    for name, delivered in (("case=a", []), ("case=b", [(1.0, 10**6)])):
        FakeRun("ssgd", 1, [(40.0, 0.9)], delivered, spans, experiment=name, engine="sim").write(root)
        FakeRun("fedavg", 1, curve, [(1.0, 10**6)], spans, experiment=name, engine="sim").write(root)
    raised = [
        encode_caveat("note", "updates are clipped", ""),
        encode_caveat("warning", "a round was skipped", ""),
        encode_caveat("error", "the model diverged", "lower the learning rate"),
    ]
    rows = [{"time": 1.0, "node": "ps", "name": name, "peer": "", "value": 1.0} for name in raised]
    write_rows(root / "case=a/fedavg/seed=1/notes.parquet", "notes", rows)
    return root


@pytest.fixture(scope="module")
def compare(sweep_dir: Path) -> Callable[[str], Any]:
    """A function that analyses a configuration, or the sweep for "", once for all outputs, as a command does."""
    return cache(lambda name: compare_directory(sweep_dir / name))


def read_figure(figure: Any) -> str:
    return f"{figure.caption} {figure.setup}"


def read_dashboard(comparison: Any, _: Path) -> str:
    page = load_summary(comparison.path, (), "")
    return " ".join([page.headline, *page.caption, *page.warnings])


def read_tracked_runs(comparison: Any, directory: Path) -> str:
    return " ".join(str(run.parameters) for run in build_tracked_runs("x", {}, comparison.analysis, directory))


def read_claims_page(comparison: Any, directory: Path) -> str:
    study = StudySummary("x.yaml", comparison.sweep, "sim", directory, 4, 0, 0.0, "", None)
    return " ".join(render_experiments([study], (), "claims"))


Output = tuple[tuple[str, ...], Callable[[Any, Path], str]]
"""The severities that an output displays, and a function that returns its text."""
EXPERIMENT_OUTPUTS: dict[str, Output] = {
    "terminal": (PROBLEMS, lambda item, _: str(tb.Results(item))),
    "report": (SEVERITIES, lambda item, path: read_html(write_report(item.analysis, path / "report.html"))),
    "figure": (SEVERITIES, lambda item, _: read_figure(item.plot())),
    "dashboard": (SEVERITIES, read_dashboard),
    "csv": (PROBLEMS, lambda item, path: export(item.analysis, path)[0].read_text()),
    "markdown": (PROBLEMS, lambda item, path: export(item.analysis, path)[1].read_text()),
    "latex": (PROBLEMS, lambda item, path: export(item.analysis, path)[2].read_text()),
    "summary frame": (PROBLEMS, lambda item, _: tb.Results(item).summary.to_csv()),
    "trackers": (PROBLEMS, read_tracked_runs),
    **{
        f"caption of {name}": (
            SEVERITIES,
            lambda item, _, plot=EXPERIMENT_PLOTS[name]: read_figure(plot(item.analysis)),
        )
        for name in ("time_to_target", "over_time", "speedups", "over_rounds", "breakdown")
    },
}
SWEEP_OUTPUTS: dict[str, Output] = {
    "sweep terminal": (PROBLEMS, lambda item, _: str(tb.Results(item))),
    "sweep figure": (SEVERITIES, lambda item, _: read_figure(item.plot())),
    "sweep caption": (SEVERITIES, lambda item, _: read_figure(plot_sweep(item.sweep, item.configs[0][1]))),
    "sweep csv": (PROBLEMS, lambda item, _: next(item.write_files()).read_text()),
    "sweep report": (SEVERITIES, lambda item, _: read_html(list(item.write_files())[-1])),
    "gallery and manual": (PROBLEMS, lambda item, _: describe_sweep(item.sweep)),
    "claims page": (PROBLEMS, read_claims_page),
}


@pytest.mark.parametrize("name", [*EXPERIMENT_OUTPUTS, *SWEEP_OUTPUTS])
def test_output_has_the_caveats_of_its_severities(name: str, compare: Callable[[str], Any], tmp_path: Path) -> None:
    severities, read = (EXPERIMENT_OUTPUTS | SWEEP_OUTPUTS)[name]
    text = flatten(read(compare("" if name in SWEEP_OUTPUTS else "case=a"), tmp_path))
    expected = {line: severity in severities for severity, lines in CAVEATS.items() for line in lines}
    if "figure" in name or "caption" in name or name == "latex":  # a caption gives no advice
        expected = {
            part: shown and index == 0
            for line, shown in expected.items()
            for index, part in enumerate(line.split("; "))
        }
    # In a sweep's caption, a caveat starts in lower case after the name of its configuration.
    assert {line: line.lower() in text.lower() for line in expected} == expected


@pytest.mark.parametrize("name", ["figure", "dashboard", "markdown", "latex", "gallery and manual"])
def test_output_says_that_times_are_simulated(name: str, compare: Callable[[str], Any], tmp_path: Path) -> None:
    _, read = (EXPERIMENT_OUTPUTS | SWEEP_OUTPUTS)[name]
    assert flatten(read(compare("case=a"), tmp_path)).lower().count("not calibrated") == 1


def test_caveats_are_data_and_the_most_severe_come_first(sweep_dir: Path) -> None:
    caveats = Comparison(load_results(sweep_dir, "case=a")).caveats
    assert [(item.kind, item.severity, item.subject, item.action) for item in caveats] == [
        ("delivery", "error", ("ssgd",), ""),
        ("algorithm", "error", ("fedavg",), "lower the learning rate"),
        ("untuned", "warning", (), "add tune: {trials: 12} before quoting speedups"),
        ("algorithm", "warning", ("fedavg",), ""),
        ("simulation", "note", (), ""),
        ("algorithm", "note", ("fedavg",), ""),
    ]


def test_rows_and_single_run_figures_have_only_their_own_caveats(sweep_dir: Path) -> None:
    cells = tb.load(sweep_dir).summary.set_index(["case", "algorithm"])["caveats"]
    assert {row for row, text in cells.items() if "diverged" in text} == {("a", "fedavg")}
    setup = timeline(load_results(sweep_dir, "case=a"), "fedavg").setup
    assert "diverged" in setup and "No model was delivered" not in setup


def test_sweep_reports_configurations_without_a_finished_run(tmp_path: Path) -> None:
    FakeRun("fedavg", 1, [(10.0, 0.9)], experiment="case=a").write(tmp_path)
    RunDir.for_run(tmp_path, make_run_spec("fedavg", 1, "case=b")).fail("out of memory")
    assert "Not shown: 1 of 2 configurations have no finished run, e.g. case=b" in flatten(str(tb.load(tmp_path)))


def test_summarises_once_per_configuration_and_target(sweep_dir: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    calls: Counter[tuple[str, str, float]] = Counter()

    def count(name: str) -> None:
        function = getattr(comparison_module, name)

        def wrapper(source: Any, **options: Any) -> Any:
            results = Comparison.of(source).results
            calls[name, results.experiment, results.horizon.target] += 1
            return function(source, **options)

        monkeypatch.setattr(comparison_module, name, wrapper)

    for name in (functions := ("summarise", "milestones")):
        count(name)
    monkeypatch.setattr("testbed.runner.reporting.report_files.save_figure", lambda *_: [])
    for module in ("comparison", "energy"):  # drawing the pixels takes most of the time
        monkeypatch.setattr(f"testbed.analysis.figures.{module}.save_figure", lambda *_: [])

    def save_caption(figure, directory, stem):
        directory.mkdir(parents=True, exist_ok=True)
        (directory / f"{stem}.txt").write_text("caption")
        return []

    monkeypatch.setattr("testbed.analysis.figures.paper.render.save_figure", save_caption)
    monkeypatch.setattr("testbed.analysis.figures.paper.render.finalise_layout", lambda _: None)
    monkeypatch.setattr("testbed.analysis.figures.paper.render.WIDTHS", {"": 7.0})
    single = compare_directory(sweep_dir / "case=a")
    for item in (single, retarget_comparison(single, "70%")):
        assert str(tb.Results(item)) and list(item.write_files())
    assert single.explanation and single.write_paper()
    assert calls == {(name, "case=a", target): 1 for name in functions for target in (0.8, 0.7)}
    calls.clear()
    sweep = compare_directory(sweep_dir)
    assert str(tb.Results(sweep)) and list(sweep.write_files()) and sweep.write_paper()
    assert calls == {(name, config, 0.8): 1 for name in functions for config in ("case=a", "case=b")}


class Complaining(tb.Algorithm):
    async def worker(self, node: tb.Node) -> None:
        model = node.initial_model()
        node.log("caveat: [1, 2]", 0)
        for version in range(1, 100):
            model = await node.train(model, steps=1)
            node.snapshot(model, version)
            node.warn("no peer\nanswered.", action="check the network", severity="error")
            if version < 7:
                node.warn(f"round {version} was late")


def test_algorithm_raises_caveats_that_are_stored_with_the_run(tmp_path: Path) -> None:
    folder = simulate(tmp_path, algorithms=[{"use": Complaining, "label": "mine"}]).folder
    results = load_results(tmp_path, folder.name)
    assert [(item.severity, str(item)) for item in Comparison(results).caveats if item.kind == "algorithm"] == [
        ("error", "mine: no peer answered; check the network"),
        *(("warning", f"mine: round {version} was late") for version in (1, 2, 3, 4)),
        ("warning", "mine: 2 more caveats; see the notes table"),
    ]
    assert results.notes["name"].str.contains("answered").sum() == 2  # once per worker


@pytest.mark.parametrize(
    "arguments", [("fatal", "text", ""), ("error", " ", ""), ("error", 3, ""), ("note", "a", None)]
)
def test_rejects_invalid_caveats(arguments: Any) -> None:
    with pytest.raises(ValueError, match=r"severity|text"):
        encode_caveat(*arguments)


@pytest.mark.parametrize("name", ["", "case=a"])
def test_image_itself_shows_an_error(name: str, compare: Callable[[str], Any]) -> None:
    (footnote,) = compare(name).plot().subfigs[2].texts
    assert "No model was delivered" in footnote.get_text() and "more warnings in the report" in footnote.get_text()
