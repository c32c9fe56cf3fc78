"""The manual's commands and scripts, run as a reader runs them: each page from top to bottom, in an empty folder."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.cli import ACTIVATED, command
from tests.support.manual import PAGES, blocks
from tests.support.orphans import ROOT

LIVELY = [page for page in PAGES if any(block.runs and block.language in ("sh", "python") for block in blocks(page))]


@pytest.mark.parametrize("page", LIVELY, ids=lambda page: page.name)
def test_a_page_works_from_top_to_bottom(page: Path, tmp_path: Path) -> None:
    """And what it quotes (after ">") is what its commands print."""
    printed = ""
    for block in blocks(page):
        if block.file:
            (tmp_path / block.file).write_text(block.text, encoding="utf-8")
        elif block.runs and block.language == "sh":
            for words in block.commands:
                done = run(words, tmp_path)
                assert done.returncode == 0, f"{block}: {' '.join(words)}\n{done.stdout}\n{done.stderr}"
                printed += done.stdout
        elif block.runs and block.language == "python":
            (tmp_path / "script.py").write_text(block.text, encoding="utf-8")
            done = run(["python", "script.py"], tmp_path)
            assert done.returncode == 0, f"{block}\n{done.stdout}\n{done.stderr}"
    quoted = [re.sub(r"\n> ", " ", text) for text in re.findall(r"^> (.+(?:\n> .+)*)", page.read_text(), re.MULTILINE)]
    assert [text for text in quoted if text not in printed] == []


def run(words: list[str], folder: Path) -> subprocess.CompletedProcess[str]:
    """Run a command in a folder, with this environment's programs."""
    if words[0] == "testbed":
        return command(folder, *words[1:], PATH=ACTIVATED)
    programs = {"python": [sys.executable], "pytest": [sys.executable, "-m", "pytest"]}
    own = {**os.environ, "PYTHONPATH": str(ROOT), "MPLBACKEND": "agg"}
    return subprocess.run(
        [*programs[words[0]], *words[1:]], cwd=folder, env=own, capture_output=True, text=True, check=False
    )  # fmt: skip
