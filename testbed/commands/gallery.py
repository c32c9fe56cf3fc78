"""`testbed gallery`: a page with the figure and the answer of many experiments."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from testbed.commands.options import OtherEngine, ResultsFolder, can_be
from testbed.terminal.console import say_whole


def gallery(
    files: Annotated[list[Path], typer.Argument(help="Experiment files.", show_default=False, metavar="FILE")],
    results: ResultsFolder = Path("results"),
    engine: OtherEngine = None,
    page: Annotated[Path, typer.Option(callback=can_be, help="The page to write, in Markdown.")] = Path("gallery.md"),
) -> None:
    """Write a page with the answers and figures of experiments.

    The question above each answer is the first paragraph of the comment that its file begins with. Chapters that the
    page has already about other experiments stay.
    """
    from testbed.runner.studies.gallery import write_gallery

    write_gallery(files, results, page, engine)
    say_whole(str(page))
