"""The README and the pages in docs/, as their readers use them: text, blocks of code, and the files that these make.

A block whose first line is a comment with just a file's name is that file. A remark above a block says what is special
about it, and no reader sees it:

    <!-- not run: needs Docker -->      its commands must exist, but no test runs them
    <!-- one per line -->               each line is an example by itself
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from tests.support.orphans import ROOT

PAGES = [ROOT / "README.md", *sorted((ROOT / "docs").glob("*.md"))]
_BLOCK = re.compile(
    r"(?:^<!-- (?P<remark>[^\n]+) -->\n)?^```(?P<language>\w*)\n(?P<text>.*?)^```$", re.DOTALL | re.MULTILINE
)
_FILE = re.compile(r"# ([\w-]+\.\w+)\n")


@dataclass(frozen=True)
class Block:
    """A block of code."""

    page: Path
    line: int
    language: str
    remark: str
    text: str

    @property
    def file(self) -> str:
        """The name of the file that it is; empty if it is none."""
        match = _FILE.match(self.text)
        return match[1] if match else ""

    @property
    def runs(self) -> bool:
        """Whether a test may run it."""
        return not self.remark.startswith("not run")

    @property
    def commands(self) -> list[list[str]]:
        """The words of each line of a shell's block, without comments."""
        return [words for line in self.text.splitlines() if (words := shlex.split(line, comments=True))]

    def __str__(self) -> str:
        return f"{self.page.name}:{self.line}"


def blocks(page: Path) -> Iterator[Block]:
    """The blocks of a page."""
    text = page.read_text(encoding="utf-8")
    for match in _BLOCK.finditer(text):
        line = text.count("\n", 0, match.start("text")) + 1
        yield Block(page, line, match["language"], match["remark"] or "", match["text"])


def write_files(page: Path, folder: Path) -> None:
    """Write all files that a page shows."""
    for block in blocks(page):
        if block.file:
            (folder / block.file).write_text(block.text, encoding="utf-8")
