"""Tests of the tables and captions in LaTeX."""

import os
import random
import shutil
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from testbed.analysis.comparison import Comparison, summarise_sweep
from testbed.analysis.exports import export, export_sweep
from testbed.analysis.figures.drawing.paper_layout import PaperFigure
from testbed.analysis.figures.paper.render import write_figures
from testbed.analysis.text.latex import escape_latex, format_latex_table
from testbed.record import load_results
from testbed.record.annotations.display_names import write_display_names
from testbed.record.caveat import Caveat
from testbed.spec.run import AlgorithmConfig
from tests.support.result_factory import FakeRun
from tests.support.timeout import TIMEOUT

DAMPED = "Damped, \N{GREEK SMALL LETTER GAMMA} = 0.75 (ours)"
NAMES = ("W" * 40, "[1] 東京 Москва 🚀", r"*\input{x} 5% & #1_^~$", DAMPED)
CHARACTERS = [chr(code) for code in (*range(0x500), *range(0x1E00, 0x2700), *range(0x2700, 0x20000, 97))]
needs_latex = pytest.mark.skipif(not shutil.which("pdflatex"), reason="run testbed/setup/packages.sh latex")


@pytest.fixture(scope="module")
def comparison(tmp_path_factory: pytest.TempPathFactory) -> Comparison:
    """The medians are 100, 80, 60 and 40 s, so that the ranking is the reverse of the labels' order."""
    folder = tmp_path_factory.mktemp("results")
    for index, name in enumerate(NAMES):
        config = replace(AlgorithmConfig("fedavg", f"a{index}"), display_name=name)
        for seed in (1, 2, 3):
            run = FakeRun(config.label, seed, [(98.0 - 20 * index + seed, 0.9)], [(1.0, 10**10)])
            run.write(folder, algorithm=config)
        write_display_names(folder / "demo", [config])
    return Comparison(load_results(folder, "demo"))


def compile_article(folder: Path, body: str, preamble: str = "") -> None:
    """Check that a two-column article compiles, has every character and has no line wider than a column."""
    source = rf"\documentclass[twocolumn]{{article}}{preamble}\begin{{document}}{body}\end{{document}}"
    (folder / "article.tex").write_text(source, "utf-8")
    command = ["pdflatex", "-draftmode", "-halt-on-error", "-interaction=batchmode", "-no-shell-escape", "article"]
    environment = {**os.environ, "TEXMFVAR": str(folder)}
    result = subprocess.run(command, cwd=folder, env=environment, capture_output=True, timeout=TIMEOUT, check=False)
    log = (folder / "article.log").read_text(errors="replace")
    assert result.returncode == 0, log[-2000:]
    assert [line for line in log.splitlines() if line.startswith((r"Overfull \hbox", "Missing character"))] == []


def test_characters_keep_their_meaning() -> None:
    assert escape_latex("λ ≤ Ω, 5 µs") == r"$\lambda$ $\leq$ $\Omega$, 5 $\mu$s"
    assert escape_latex("Łódź D² --x") == r"\L{}\'{o}d\'{z} D\textsuperscript{2} -{}-x"
    assert "[U+6771]" in escape_latex("東")


def test_rows_are_in_rank_order_and_the_winner_is_bold(comparison: Comparison, tmp_path: Path) -> None:
    _, markdown, latex = (path.read_text() for path in export(comparison, tmp_path))
    for text in (markdown, latex):
        assert text.index("[39, 41]") < text.index("[59, 61]") < text.index("[79, 81]") < text.index("[99, 101]")
    (winner,) = (line for line in latex.splitlines() if r"\textbf" in line)
    assert r"Damped, $\gamma$ = 0.75 (ours)" in winner and "{2.50}" in winner and "{10,000.0}" in winner


def test_least_consequential_warning_is_counted_and_kept_as_a_comment(comparison: Comparison, tmp_path: Path) -> None:
    caveats = [Caveat("data", "error", "Wrong " * 30), Caveat("unused", "warning", "Doubtful\n" * 3)]
    caveats += [Caveat("data", "warning", "Unfair " * 30), Caveat("queue", "warning", "Slow " * 30)]
    comment, table = export(Comparison(comparison.results, caveats=caveats), tmp_path)[2].read_text().split("\n", 1)
    assert comment.startswith("%") and comment.count("Doubtful") == 3
    assert table.count("Wrong") == table.count("Unfair") == table.count("Slow") == 30
    assert "See comparison.md for 1 more warning." in table


@needs_latex
@pytest.mark.exhaustive
def test_table_fits_a_column_with_any_name_and_without_packages(comparison: Comparison, tmp_path: Path) -> None:
    parts = [export(comparison, tmp_path)[2].read_text()]
    rng = random.Random(1)
    names = ["".join(CHARACTERS[start : start + 40]) for start in range(0, len(CHARACTERS), 40)]
    names += ["".join(rng.choices(CHARACTERS[32:127], k=rng.randint(1, 40))) for _ in range(100)]
    for name in names:
        rows = [["Algorithm", "Time\n(s)", "Speedup"], [name, "1,234\n[1,200, > 1,300]", "> 12.50\n[10.00, 15.00]"]]
        parts.append(format_latex_table(rows, 1, name, bold=[0], wrap=True))
    compile_article(tmp_path, "\n".join(parts))


@needs_latex
@pytest.mark.exhaustive
def test_sweep_table_and_captions_compile(comparison: Comparison, tmp_path: Path) -> None:
    def plot(width: float) -> PaperFigure:
        figure = PaperFigure(figsize=(width, 1))
        figure.caption = ", ".join([*NAMES[1:], 'Wałęsa "x²" ệ'])
        return figure

    export_sweep(summarise_sweep("x", [({"case": "[a]"}, comparison), ({"case": "*"}, comparison)]), tmp_path)
    write_figures({"timeline-東京_0.5": plot}, tmp_path)
    preamble = r"\usepackage{graphicx}\setlength{\textwidth}{7.1in}"
    compile_article(tmp_path, r"\input{sweep}\par\input{figures}", preamble)
