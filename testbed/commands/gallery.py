"""`testbed gallery`: write a page with the results of several experiments."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from testbed.commands.options import OtherEngine, OutputPage, ResultsFolder
from testbed.terminal.console import say_whole


def gallery(
    files: Annotated[list[Path], typer.Argument(help="Experiment files.", show_default=False, metavar="FILE")],
    results: ResultsFolder = Path("results"),
    engine: OtherEngine = None,
    page: OutputPage = Path("gallery.md"),
) -> None:
    """Write a page with the results and figures of experiments.

    Each section opens with the first paragraph of the experiment file's header comment. Existing sections on other
    experiments are kept.
    """
    from testbed.runner.studies.gallery import write_gallery

    write_gallery(files, results, page, engine)
    say_whole(str(page))
