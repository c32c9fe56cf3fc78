"""Tests of the generated documentation site."""

import re
import runpy
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.orphans import ROOT

pytestmark = pytest.mark.exhaustive


def test_api_reference_is_up_to_date() -> None:
    generate = runpy.run_path(str(ROOT / "docs" / "generate_api.py"))["generate"]
    assert (ROOT / "docs" / "api.md").read_text() == generate(), "run `make docs`"


def test_one_table_of_contents_lists_every_page_once() -> None:
    generate = runpy.run_path(str(ROOT / "docs" / "generate_contents.py"))["generate"]
    for path, text in generate().items():
        assert path.read_text(encoding="utf-8") == text, "run `make docs`"
    listed = re.findall(r": ([\w-]+\.md)$", (ROOT / "mkdocs.yml").read_text(), re.MULTILINE)
    assert sorted(listed) == sorted(page.name for page in (ROOT / "docs").glob("*.md"))


def test_site_builds_without_broken_links_or_external_assets(tmp_path: Path) -> None:
    shutil.copytree(ROOT / "docs", tmp_path / "docs")
    shutil.copy(ROOT / "mkdocs.yml", tmp_path)
    build = [sys.executable, "-m", "zensical", "build", "--strict"]
    result = subprocess.run(build, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout + result.stderr
    pages = {page.stem for page in (tmp_path / "site").glob("*.html")}
    assert pages == {page.stem for page in (ROOT / "docs").glob("*.md")} | {"404"}
    for page in (tmp_path / "site").glob("*.html"):
        assert not re.findall(r'<(?:script|link|img|iframe)[^>]+(?:src|href)="?https?:[^>]+', page.read_text()), (
            page.name
        )
