"""Tests of the result that `testbed run` prints."""

import re

import pytest
from markdown_it import MarkdownIt

from testbed.analysis.comparison import Comparison
from testbed.analysis.exports import export_sweep
from testbed.analysis.text.formatting import escape_markdown, format_code, format_image
from testbed.record import load_results
from testbed.record.caveat import Caveat, encode_caveat
from testbed.record.tables import write_rows
from testbed.runner.reporting.stored_runs import compare_directory
from testbed.terminal.answer import format_answer
from testbed.terminal.console import measure_width, render_blocks
from testbed.terminal.listener import TerminalListener, format_result
from tests.support.result_factory import FakeRun

TIMES = {"fedavg": 36.0, "nbsync": 37.0, "ssgd": 69.0, "adpsgd": 90.0, "netmax": 108.0, "local": None}


def write_runs(directory, experiment="demo", times=TIMES):
    for label, time in times.items():
        for seed in (1, 2, 3):
            curve = [(time + seed - 2, 0.9)] if time else [(100.0, 0.5)]
            spans = [("w0", "compute", 0.0, 120.0)]
            FakeRun(label, seed, curve, [(1.0, 10**6)], spans, experiment=experiment).write(directory)


@pytest.mark.slow
def test_six_algorithms_fit_in_20_lines(tmp_path, capsys):
    write_runs(tmp_path)
    rows = [
        {"time": 1.0, "node": "ps", "name": encode_caveat("warning", text, ""), "peer": "", "value": 1.0}
        for text in "abcd"
    ]
    write_rows(tmp_path / "demo/ssgd/seed=1/notes.parquet", "notes", rows)
    comparison, listener = compare_directory(tmp_path / "demo"), TerminalListener()
    listener.compared(comparison)
    listener.reported(comparison, [tmp_path / name for name in ("time_to_accuracy.png", "other.pdf", "report.html")])
    lines = capsys.readouterr().out.strip().splitlines()
    assert len(lines) <= 20
    assert (
        lines[0] == "FedAvg (36 s) and NBSync (37 s) tie for the shortest time to 80%. "
        "They differ by at most 10% (95% confidence, 3 seeds). SSGD takes 69 s."
    )
    assert re.split(r"\s{2,}", lines[3]) == ["FedAvg", "36 s", "35\N{EN DASH}37 s", "3.0x", "1 MB", "90.0%", "compute"]
    assert "Untuned speedup" in lines[2]
    warnings = [line for line in lines if line.startswith("Warning: ")]
    assert len(warnings) == 3 and lines[-4].startswith("  1. Tune the algorithms.")
    assert "1 more warning; see the report or add --verbose." in lines
    assert lines[-1] == f"Report: {tmp_path / 'report.html'}"
    assert render_blocks(format_result(comparison, verbose=True)).count("Warning: ") == 5


@pytest.mark.slow
def test_causes_get_their_own_table_on_a_narrow_terminal(tmp_path):
    write_runs(tmp_path)
    comparison = compare_directory(tmp_path / "demo")
    for width, num_tables in ((100, 1), (85, 1), (40, 2)):
        tables = [block for block in format_result(comparison, width=width) if not isinstance(block, str)]
        assert len(tables) == num_tables and measure_width(tables[-1]) <= width
        assert re.search(r"Limited by\nFedAvg .* compute\n", render_blocks(tables))


def test_list_of_names_does_not_replace_its_warning(tmp_path):
    write_runs(tmp_path, times={"fedavg": 36.0})
    caveat = Caveat("idle link", "warning", "9 links carry no traffic", action="add routes", details=("a-b, c-d",))
    comparison = Comparison(load_results(tmp_path, "demo"), caveats=[caveat])
    assert list(format_answer(comparison))[-1] == f"Warning: {caveat}."
    assert list(format_answer(comparison, verbose=True))[-1] == f"Warning: {caveat}. All of them: a-b, c-d."


@pytest.mark.slow
def test_sweep_tables_give_the_speedup_and_no_advice_in_latex(tmp_path):
    write_runs(tmp_path, "case=a_b", {"fedavg": 20.0, "ssgd": 60.0})
    write_runs(tmp_path, "case=c", {"fedavg": 30.0, "ssgd": 30.0})
    markdown, latex = (path.read_text() for path in export_sweep(compare_directory(tmp_path).sweep, tmp_path))
    assert (
        "| a_b | 20 s | 60 s | FedAvg | 3.0x | [" in markdown
        and "| c | 30 s | 30 s | FedAvg, SSGD (tie) | 1.00x |" in markdown
    )
    assert r"a\_b & 20 s & 60 s & FedAvg & 3.0x & [" in latex
    assert "add tune" in markdown and "add tune" not in latex and "Hyperparameters are untuned." in latex


def test_markdown_shows_text_literally():
    parser = MarkdownIt("commonmark").enable(["table", "strikethrough"])
    texts = ["fast | idle", "<b>x</b>", "*a* _b_ c_d `e`", "[a](b) ![c](d)", "# 1", "&amp; \\*", "~~a~~", "> 2.5 [< 3]"]
    for text in texts:
        tokens = parser.parse(f"| h |\n| - |\n| {escape_markdown(text)} |\n\na {escape_markdown(text)}")
        shown = [token.children for token in tokens if token.type == "inline"][1:]
        assert [[(part.type, part.content) for part in parts] for parts in shown] == [
            [("text", text)],
            [("text", f"a {text}")],
        ]
    assert parser.renderInline(format_code("a `b`")) == "<code>a `b`</code>"
    assert parser.renderInline(format_image("a]", "my study (1).png")).startswith('<img src="my%20study%20%281%29.png"')
