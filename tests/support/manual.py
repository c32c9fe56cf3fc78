"""Extraction of code blocks from README.md and docs/.

A block that starts with a comment such as `# net.yaml` defines that file. An HTML comment above a block is a directive:

    <!-- not run: needs Docker -->      validate the commands, but do not run them
    <!-- one per line -->               treat each line as a separate example
    <!-- fails -->                      expect exit code 2

A `diff` block edits the file in its first line, such as `--- mine.py`. Lines of `@@` separate its hunks.
"""

import re
import shlex
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from tests.support.orphans import ROOT

STUDY_PAGES = [*sorted(ROOT.glob("experiments/*/README.md")), *ROOT.glob("benchmarks/README.md")]
"""The methods and detailed tables behind the manual's evidence."""
PAGES = [ROOT / "README.md", *sorted((ROOT / "docs").glob("*.md")), *STUDY_PAGES]
_BLOCK = re.compile(
    r"(?:^<!-- (?P<directive>[^\n]+) -->\n)?^```(?P<language>\w*)\n(?P<text>.*?)^```$", re.DOTALL | re.MULTILINE
)
_FILE = re.compile(r"# ([\w-]+\.\w+)\n")


@dataclass(frozen=True)
class Block:
    """A fenced code block."""

    page: Path
    line: int
    language: str
    directive: str
    text: str

    @property
    def file(self) -> str:
        """Name of the file that the block defines, or an empty string."""
        match = _FILE.match(self.text)
        return match[1] if match else ""

    @property
    def runnable(self) -> bool:
        """Whether tests may run the block."""
        return not self.directive.startswith("not run")

    @property
    def commands(self) -> list[list[str]]:
        """Argument list of each command in a shell block."""
        return [argv for line in self.text.splitlines() if (argv := shlex.split(line, comments=True))]

    def __str__(self) -> str:
        return f"{self.page.name}:{self.line}"


def iter_blocks(page: Path) -> Iterator[Block]:
    """Yield the code blocks of a page."""
    text = page.read_text(encoding="utf-8")
    for match in _BLOCK.finditer(text):
        line = text.count("\n", 0, match.start("text")) + 1
        yield Block(page, line, match["language"], match["directive"] or "", match["text"])


def apply_diff(block: Block, directory: Path) -> None:
    """Apply a `diff` block, each hunk of which must match once."""
    header, _, hunks = block.text.partition("\n")
    path = directory / header.removeprefix("--- ")
    text = path.read_text(encoding="utf-8")
    for hunk in hunks.split("@@\n"):
        lines = hunk.splitlines(keepends=True)
        old = "".join(line[1:] for line in lines if not line.startswith("+"))
        new = "".join(line[1:] for line in lines if not line.startswith("-"))
        assert text.count(old) == 1, f"{block}: {old}"
        text = text.replace(old, new)
    path.write_text(text, encoding="utf-8")


def write_files(page: Path, directory: Path) -> None:
    """Write all files defined on a page to `directory`."""
    for block in iter_blocks(page):
        if block.file:
            (directory / block.file).write_text(block.text, encoding="utf-8")
