"""A gallery of experiments, written from their results."""

from __future__ import annotations

import re
from collections.abc import Sequence
from itertools import takewhile
from pathlib import Path
from typing import TYPE_CHECKING

from testbed.errors import UserError
from testbed.runner.loading import read_experiment
from testbed.runner.studies.common import MODEL, relative_path, studied_in, write_markdown

if TYPE_CHECKING:
    from testbed.analysis.markdown.claims import Studied

HEAD = "# Gallery\n"
INTRODUCTION = """\
Each experiment begins with a question. Its answer gives the median time, with the range over seeds in parentheses
(from six seeds on, a 95 % confidence interval). Brackets hold the speed-up's 95 % confidence interval, unless a chapter
says otherwise. These are demonstrations: on an easy IID task, such as `quickstart`, workers that never communicate can
reach the target first.
"""


def write_gallery(files: Sequence[Path], results: Path, page: Path, engine: str | None = None) -> None:
    """Write a page with a chapter for each experiment file. Chapters of other experiments that it has already stay.

    Without an `engine`, simulated results are shown where the file's own engine has not finished. UserError if neither
    has.
    """
    from testbed.analysis.markdown.gallery import gallery_chapter

    figures: dict[str, Path] = {}
    chapters = _chapters_of(page)
    for file in files:
        one = _studied(file, results, engine)
        figure = f"{page.stem}/{file.stem}.png"
        if figure in figures:
            raise UserError(f"{file}: another file has the same name; rename one of them")
        figures[figure] = one.figure
        chapters[file.stem] = gallery_chapter(one, file.stem, _question(file), figure)
    write_markdown(page, HEAD, [INTRODUCTION, *chapters.values()], figures, "write another --page")


def _chapters_of(page: Path) -> dict[str, str]:
    """Return the chapters of an earlier version of the page, by the name of their experiment."""
    text = page.read_text() if page.is_file() else ""
    found = re.split(r"^## (.+)\n", text, flags=re.MULTILINE)[1:] if text.startswith(HEAD) else []
    return {name: f"## {name}\n{rest.rstrip()}\n" for name, rest in zip(found[::2], found[1::2], strict=True)}


def _studied(file: Path, results: Path, engine: str | None) -> Studied:
    sweep = read_experiment(file, engine)
    try:
        return studied_in(relative_path(file), sweep, results, engine, [])
    except UserError:
        if engine or any(run.algorithm.programs for run in sweep.runs):  # which are not simulated
            raise
        simulated = read_experiment(file, MODEL)
        if simulated.name == sweep.name or not (results / simulated.name).is_dir():
            raise
        return studied_in(relative_path(file), simulated, results, MODEL, [])


def _question(file: Path) -> str:
    """Return the first paragraph of the comment that a file begins with, without a line that is the file's name."""
    lines = file.read_text(encoding="utf-8-sig").splitlines()
    comment = takewhile(lambda line: line.startswith("# "), lines[1:] if lines[:1] == [f"# {file.name}"] else lines)
    return " ".join(line.removeprefix("#").strip() for line in comment)
