"""Generation of the experiment gallery from stored results (`testbed gallery`)."""

import re
from collections.abc import Sequence
from itertools import takewhile
from pathlib import Path

from testbed.analysis.text.formatting import escape_markdown
from testbed.errors import UserError
from testbed.runner.loading import read_experiment
from testbed.tools.studies.common import SIM_ENGINE, shorten_path, summarise_study, write_markdown
lazy from testbed.tools.studies.pages.claims import StudySummary
lazy from testbed.tools.studies.pages.gallery import render_gallery_section

TITLE = "# Gallery\n"
INTRODUCTION = """\
Each section states a question and its result. Times are medians over seeds. These are demonstrations: on an easy IID
task such as `quickstart`, workers that never communicate can reach the target first.
"""


def write_gallery(files: Sequence[Path], results: Path, page: Path, engine: str | None = None) -> None:
    """Write a page with one section per experiment file, preserving existing sections of other experiments.

    Unless `engine` is given, an experiment that is incomplete on its own engine falls back to its simulated results.

    Raises:
        UserError: If an experiment has no complete results.
    """
    figures: dict[str, Path] = {}
    sections = _read_sections(page)
    for file in files:
        study = _load_study(file, results, engine)
        figure = f"{page.stem}/{file.stem}.png"
        if figure in figures:
            raise UserError(f"{file}: another file has the same name; rename one of them")
        figures[figure] = study.figure
        section = render_gallery_section(study, file.stem, read_description(file), figure)
        sections[escape_markdown(file.stem)] = section
    write_markdown(page, TITLE, [INTRODUCTION, *sections.values()], figures, "choose another --output")


def _read_sections(page: Path) -> dict[str, str]:
    """Return the sections of an existing gallery page by experiment name."""
    text = page.read_text() if page.is_file() else ""
    pieces = re.split(r"^## (.+)\n", text, flags=re.MULTILINE)[1:] if text.startswith(TITLE) else []
    return {name: f"## {name}\n{body.rstrip()}\n" for name, body in zip(pieces[::2], pieces[1::2], strict=True)}


def _load_study(file: Path, results: Path, engine: str | None) -> StudySummary:
    sweep = read_experiment(file, engine, results=results)
    try:
        return summarise_study(shorten_path(file), sweep, results, engine, [])
    except UserError:
        if engine or any(run.algorithm.programs for run in sweep.runs):  # programs cannot be simulated
            raise
        simulated = read_experiment(file, SIM_ENGINE, results=results)
        if simulated.name == sweep.name or not (results / simulated.name).is_dir():
            raise
        return summarise_study(shorten_path(file), simulated, results, SIM_ENGINE, [])


def read_description(file: Path) -> str:
    """Return the first paragraph of a file's leading comment, skipping a line with only the file name."""
    lines = file.read_text(encoding="utf-8-sig").splitlines()
    lines = [line for line in lines if not line.startswith("# yaml-language-server:")]
    comment = takewhile(lambda line: line.startswith("# "), lines[1:] if lines[:1] == [f"# {file.name}"] else lines)
    return " ".join(line.removeprefix("#").strip() for line in comment)
