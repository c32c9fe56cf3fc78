"""Tests that run the commands and scripts on each page of the manual in order, in an empty directory."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

import testbed as tb
from tests.support.cli import VENV_PATH, run_cli, run_without_report
from tests.support.manual import PAGES, apply_diff, iter_blocks
from tests.support.orphans import ROOT

TUTORIAL = ROOT / "docs" / "first-experiment.md"
"""The page that test_first_experiment.py runs."""
RUNNABLE_PAGES = [
    page for page in PAGES if any(block.runnable and block.language in ("sh", "python") for block in iter_blocks(page))
]


def test_guides_are_run() -> None:
    guides = (ROOT / "docs" / "index.md").read_text().split("## Guides\n")[1].split("\n## ")[0]
    pages = set(re.findall(r"\(([\w-]+\.md)\)", guides))
    not_run = {"measuring.md", "real-hosts.md"}  # these need other machines
    not_run.add("check-the-answer.md")  # a checklist, without an example
    not_run.add("clusters.md")  # test_slurm.py and test_cluster_recipe.py run it
    assert len(pages - not_run) == 8
    assert pages - not_run <= {page.name for page in RUNNABLE_PAGES}


@pytest.mark.timeout(900)
@pytest.mark.parametrize("page", [page for page in RUNNABLE_PAGES if page != TUTORIAL], ids=lambda page: page.name)
def test_page_examples_run(page: Path, tmp_path: Path) -> None:
    run_page(page, tmp_path)


def run_page(page: Path, tmp_path: Path) -> None:
    """Run a page's examples. Its block quotes must appear in the output of its commands."""
    output = ""
    for block in iter_blocks(page):
        if block.file:
            (tmp_path / block.file).write_text(block.text, encoding="utf-8")
        elif block.language == "diff":
            apply_diff(block, tmp_path)
        elif block.runnable and block.language == "sh":
            expected = 2 if block.directive == "fails" else 0
            for argv in block.commands:
                result = run(argv, tmp_path, report=reads_report(page))
                assert result.returncode == expected, f"{block}: {' '.join(argv)}\n{result.stdout}\n{result.stderr}"
                output += result.stdout
                if argv[:2] == ["testbed", "run"] and not expected and "--dry-run" not in argv:
                    again = run(argv, tmp_path, report=False)
                    assert "already done" in again.stdout + again.stderr, f"{block} is repeated:\n{again.stderr}"
        elif block.runnable and block.language == "python":
            (tmp_path / "script.py").write_text(block.text, encoding="utf-8")
            result = run(["python", "script.py"], tmp_path)
            assert result.returncode == 0, f"{block}\n{result.stdout}\n{result.stderr}"
    quotes = [re.sub(r"\n> ", " ", text) for text in re.findall(r"^> (.+(?:\n> .+)*)", page.read_text(), re.MULTILINE)]
    assert [text for text in quotes if text not in output] == []
    if page.name in RECIPE_CHECKS:
        RECIPE_CHECKS[page.name](page, tmp_path / "results")
    if page == TUTORIAL:
        assert "stalled TCP" not in output
        check_tables(page, output)
    if page in (TUTORIAL, ROOT / "README.md"):
        assert "Warning" not in output


def check_tables(page: Path, output: str) -> None:
    """Check that the commands print each row of the page's tables."""
    printed = " ".join(output.split())
    rows = [row for block in iter_blocks(page) if block.language == "text" for row in block.text.splitlines()]
    assert [row for row in rows if " ".join(row.split()) not in printed] == []


def check_ablation(page: Path, results: Path) -> None:
    curves = tb.load(results / "ablation-sim").scores.groupby("algorithm")["score"].apply(tuple)
    assert curves["undamped"] == curves["nbsync"]
    assert len(set(curves)) == 3


def check_further_site(page: Path, results: Path) -> None:
    times = tb.load(results / "pune-sim").summary.set_index(["offices", "algorithm"])["outcome"]
    text = " ".join(page.read_text().split())
    for row in ("without pune", "with pune"):
        assert f"{row} {times[row, 'nbsync']} {times[row, 'fedavg']}" in text


def check_optimisers(page: Path, results: Path) -> None:
    summary = tb.load(results / "muon").summary
    assert sorted(summary["algorithm"]) == 2 * ["diloco-adamw"] + 2 * ["diloco-muon"] + 2 * ["nbsync"]
    assert summary["final"].min() > 0.85


def check_break_even(page: Path, results: Path) -> None:
    times = tb.load(results / "worth").summary.set_index(["bandwidth", "algorithm"])["time"]
    assert times["50 kbit/s", "fedavg"] > times["50 kbit/s", "centralised"]
    assert times["5 Mbit/s", "fedavg"] < times["5 Mbit/s", "centralised"]


RECIPE_CHECKS = {
    "break-even.md": check_break_even,
    "write-an-algorithm.md": check_ablation,
    "what-if.md": check_further_site,
    "optimisers.md": check_optimisers,
}


def reads_report(page: Path) -> bool:
    """Return whether a page depends on the figures and the report that `testbed run` draws."""
    commands = [block.text for block in iter_blocks(page) if block.runnable and block.language == "sh"]
    return page.name == "README.md" or any("testbed gallery" in text for text in commands)


def run(argv: list[str], cwd: Path, report: bool = True) -> subprocess.CompletedProcess[str]:
    """Run a command in `cwd`, using the current virtual environment."""
    if argv[:2] == ["testbed", "run"] and not report:
        return run_without_report(cwd, *argv[2:], PATH=VENV_PATH)
    if argv[0] == "testbed":
        return run_cli(cwd, *argv[1:], PATH=VENV_PATH)
    programs = {"python": [sys.executable], "pytest": [sys.executable, "-m", "pytest"]}
    env = {**os.environ, "PYTHONPATH": str(ROOT), "MPLBACKEND": "agg"}
    return subprocess.run(
        [*programs[argv[0]], *argv[1:]], cwd=cwd, env=env, capture_output=True, text=True, check=False
    )  # fmt: skip
