"""`testbed report`: compare finished runs."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from testbed.commands.options import Engine, EngineOption, ResultsDir, check_path, reject_engine_option
from testbed.errors import UserError
from testbed.terminal.console import echo_unwrapped

if TYPE_CHECKING:
    from testbed.runner.comparison import Comparison


def report(
    file: Annotated[Path, typer.Argument(callback=check_path, help="An experiment file or its results directory.")],
    results: ResultsDir = Path("results"),
    engine: EngineOption = None,
    target: Annotated[
        str | None,
        typer.Option(metavar="TARGET", help='Override the target (75%, 0.75, "loss 0.5"); writes to a subdirectory.'),
    ] = None,
    paper: Annotated[bool, typer.Option("--paper", help="Also write publication tables and figures.")] = False,
) -> None:
    """Compare the finished runs of an experiment."""
    if target is not None and not target.strip():
        raise UserError("--target is empty; pass a value such as 80%, or omit it to use the experiment's target")
    if file.is_dir():
        comparison = _report_directory(file, engine, target or "")
    elif not file.suffix and not file.exists():
        raise UserError(f"no results in {file}; run the experiment first, or pass its file")
    else:
        comparison = _report_experiment(file, results, engine, target or "")
    if paper:
        out_dir, count = comparison.write_paper()
        echo_unwrapped(f"{out_dir}: {count} files")


def _report_experiment(file: Path, results: Path, engine: Engine | None, target: str) -> Comparison:
    from testbed.runner.experiment import read_with_results, report_experiment
    from testbed.runner.loading import format_run_command
    from testbed.terminal.listener import TerminalListener

    sweep = read_with_results(file, engine, results)
    comparison = report_experiment(sweep, results, TerminalListener(), target)
    if comparison is None:
        command = format_run_command(file, engine, results)
        raise UserError(f"{results / sweep.name} contains no finished runs; run the experiment again: {command}")
    return comparison


def _report_directory(source: Path, engine: Engine | None, target: str) -> Comparison:
    from testbed.runner.comparison import compare_experiment
    from testbed.runner.experiment import report_comparison
    from testbed.terminal.listener import TerminalListener

    root = source.resolve()  # "." has no name
    reject_engine_option(source, engine)
    if not any(root.glob("*/seed=*")):
        subdir = next((path.parents[1] for path in sorted(root.glob("*/*/seed=*"))), None)
        if subdir is None:
            raise UserError(f"{source} contains no runs; pass the results directory of an experiment")
        raise UserError(f"{source} contains several experiments; pass one, such as {source / subdir.name}, or its file")
    comparison = compare_experiment(root)
    if comparison is None:
        raise UserError(f"{source} contains no readable finished runs; run the experiment again")
    return report_comparison(comparison, TerminalListener(), target)
