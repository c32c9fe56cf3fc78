"""The tutorial, from its CSV files to the notebook and the compiled page."""

import subprocess
from pathlib import Path

import pytest
from pypdf import PdfReader

from tests.e2e.test_manual import TUTORIAL, run_page
from tests.e2e.test_notebook import execute
from tests.unit.analysis.text.test_latex import needs_latex

NAMES = ("NBSync", "NetMax", "FedAvg", "AD-PSGD", "SSGD")


@needs_latex
@pytest.mark.timeout(1800)
def test_tutorial_ends_with_a_notebook_and_one_page(tmp_path: Path) -> None:
    run_page(TUTORIAL, tmp_path)
    paper = tmp_path / "results" / "sites" / "paper"
    verdict = (paper / "setup.txt").read_text().split(". ")[0]
    note = "NetMax and AD-PSGD force equal weights on sites of unequal size, "
    note += "so the other algorithms may score higher in an experiment of their own\n"
    printed, num_figures = execute(tmp_path / "analysis.ipynb", tmp_path, note)
    assert printed.startswith(verdict) and num_figures >= 5

    command = ["pdflatex", "-halt-on-error", "-interaction=batchmode", "-no-shell-escape", "results.tex"]
    subprocess.run(command, cwd=paper, capture_output=True, timeout=120, check=True)
    (page,) = PdfReader(paper / "results.pdf").pages
    text = "".join(page.extract_text().split())
    assert all(part in text for part in (*NAMES, "Figure1", "Table1", "tabulardata", "300ms"))
