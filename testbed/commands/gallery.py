"""`testbed gallery`: write a page with the results of several experiments."""

from pathlib import Path
from typing import Annotated

import typer

from testbed.commands.options import EngineOption, OutputPage, ResultsDir
from testbed.terminal.console import echo_unwrapped
lazy from testbed.tools.studies.gallery import write_gallery


def gallery(
    files: Annotated[list[Path], typer.Argument(help="Experiment files.", show_default=False, metavar="FILE")],
    results: ResultsDir = Path("results"),
    engine: EngineOption = None,
    page: OutputPage = Path("gallery.md"),
) -> None:
    """Write a page with the results and figures of experiments.

    Each section opens with the first paragraph of the experiment file's header comment. Existing sections on other
    experiments are kept.
    """
    write_gallery(files, results, page, engine)
    echo_unwrapped(str(page))
