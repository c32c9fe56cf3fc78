"""The atlas: one suite of networks and trainings, who is first in each, and where another algorithm would stand."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from testbed.errors import UserError
from testbed.runner.comparison import compare
from testbed.runner.experiment import Options, run_experiment
from testbed.runner.loading import read_document, read_experiment, run_command
from testbed.runner.studies.common import finished, relative_path, write_markdown
from testbed.spec.catalogue import is_path

if TYPE_CHECKING:
    from testbed.analysis.measures.leaderboard import Standing
    from testbed.runner.events import Listener
    from testbed.spec.sweep import Sweep


def add_to_atlas(idea: str, file: Path, results: Path, options: Options, listener: Listener) -> list[Standing]:
    """Run an algorithm in every combination of a suite, and return where it stands in each.

    `idea` is a name, or a file with or without its ending. What it is held against is the table beside the suite, a
    copy of the `sweep.csv` of its results. UserError if one of them cannot be used, or if no run finishes.
    """
    from testbed.analysis.measures.leaderboard import earlier_times, standings
    from testbed.node.algorithm_loader import algorithm_names
    from testbed.spec.experiment import named_after
    from testbed.spec.parsing.diagnostics import SpecError
    from testbed.spec.parsing.yaml_loader import Document, read

    combinations, table = [part.values for part in _suite(file).parts], file.with_suffix(".csv")
    if not table.is_file():
        raise UserError(f"{table} does not exist; run {file}, and copy the sweep.csv of its results there")
    try:
        earlier = earlier_times(table, combinations)
    except ValueError as error:
        raise UserError(f"{table} {error}; run {file}, and copy the sweep.csv of its results there again") from None
    if idea not in algorithm_names() and Path(f"{idea}.py").is_file():
        idea = f"{idea}.py"
    name = f"{named_after(file)}-{named_after(Path(idea))}"
    used = str(Path(idea).resolve()) if is_path(idea) else idea  # other paths are relative to the suite's folder
    sections = {key: section for key, section in read(file).value.items() if key != "programs"}
    try:
        sweep = read_document(Document(name, {**sections, "name": name, "algorithms": [used]}), file)
    except SpecError as error:  # the rest of the file has been read before
        raise UserError("\n".join(f"--add: {fault.message}" for fault in error.faults)) from None
    comparison = run_experiment(sweep, results, options, listener).comparison
    if comparison is None:
        raise UserError(f"no run of {idea} finished; see {results / name}")
    return standings(comparison.swept, earlier)


def _suite(file: Path, engine: str | None = None) -> Sweep:
    """Read an experiment file with a matrix; else UserError."""
    sweep = read_experiment(file, engine)
    if not sweep.swept:
        raise UserError(f"{file} has no matrix; compare its algorithms with: testbed run {file}")
    return sweep


def write_atlas(file: Path, results: Path, page: Path, engine: str | None = None) -> None:
    """Write a page on who is first in each combination of a suite, and why. UserError if runs are missing."""
    from testbed.analysis.markdown.atlas import HEAD, atlas_chapters
    from testbed.spec.parsing.encoding import read_text

    suite, shown = _suite(file, engine), relative_path(file)
    sweep, drawn = finished(shown, suite, results, engine)
    comparison = compare(sweep, results)
    assert comparison is not None
    figure = f"{page.stem}/winners.png"
    again = run_command(shown, engine, Path("results"))  # readers of the page have no other folder
    limits = file.with_suffix(".limits.md")
    chapters = atlas_chapters(comparison.swept, suite, figure, again, read_text(limits) if limits.is_file() else "")
    write_markdown(page, HEAD, chapters, {figure: drawn}, "write another --page")
