"""The manual as a website."""

from __future__ import annotations

import re
import runpy
import shutil
import subprocess
import sys
from pathlib import Path

from tests.support.orphans import ROOT


def test_api_reference_is_up_to_date() -> None:
    generate = runpy.run_path(str(ROOT / "docs" / "generate_api.py"))["generate"]
    assert (ROOT / "docs" / "api.md").read_text() == generate(), "run `make docs`"


def test_the_site_is_built_without_broken_links_and_needs_nothing_from_elsewhere(tmp_path: Path) -> None:
    shutil.copytree(ROOT / "docs", tmp_path / "docs")
    shutil.copy(ROOT / "mkdocs.yml", tmp_path)
    build = [sys.executable, "-m", "zensical", "build", "--strict"]
    done = subprocess.run(build, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    pages = {page.stem for page in (tmp_path / "site").glob("*.html")}
    assert pages == {page.stem for page in (ROOT / "docs").glob("*.md")} | {"404"}
    for page in (tmp_path / "site").glob("*.html"):
        assert not re.findall(r'<(?:script|link|img|iframe)[^>]+(?:src|href)="?https?:[^>]+', page.read_text()), (
            page.name
        )
