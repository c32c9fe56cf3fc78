"""`testbed export`: export finished runs to TensorBoard, Weights & Biases or MLflow."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from testbed.analysis.text.formatting import format_count
from testbed.commands.options import EngineOption, ResultsDir, check_path, reject_engine_option
from testbed.errors import UserError
from testbed.terminal.console import echo_unwrapped

if TYPE_CHECKING:
    from testbed.trackers.catalogue import Tracker


def _get_tracker(name: str) -> Tracker:
    from testbed.spec.parsing.diagnostics import format_unknown
    from testbed.trackers.catalogue import TRACKERS

    if name not in TRACKERS:
        raise typer.BadParameter(format_unknown(name, "a tracker", TRACKERS), param_hint="'--to'")
    return TRACKERS[name]


def export(
    source: Annotated[
        Path,
        typer.Argument(metavar="FILE|DIR", callback=check_path, help="An experiment file or its results directory."),
    ],
    to: Annotated[str, typer.Option(metavar="[tensorboard|wandb|mlflow]", help="Tracker to export to.")],
    output: Annotated[
        Path | None, typer.Option("--output", "--into", help="Directory; default: results/<experiment>/<tracker>.")
    ] = None,
    engine: EngineOption = None,
    results: ResultsDir = Path("results"),
) -> None:
    """Export runs to TensorBoard, Weights & Biases or MLflow.

    Exports the parameters, curves and results of every finished run, replacing any earlier export. Nothing is uploaded.
    """
    tracker = _get_tracker(to)
    tracker.require_packages()
    from testbed.runner.comparison import compare, compare_folder
    from testbed.runner.experiment import read_with_results
    from testbed.trackers.tracked_run import build_tracked_runs

    if source.is_dir():
        reject_engine_option(source, engine)
        folder = source
        comparison = compare_folder(folder.resolve())
    else:
        sweep = read_with_results(source, engine, results)
        folder = results / sweep.name
        comparison = compare(sweep, results)
    if comparison is None:
        raise UserError(f"{folder} contains no finished runs; run the experiment first")
    figures = [folder / name for name in ("time_to_accuracy.png", "sweep.png") if (folder / name).is_file()]
    figure = next(iter(figures), folder / "time_to_accuracy.png")
    runs = [
        run
        for values, part in comparison.parts
        for run in build_tracked_runs(comparison.folder.name, values, part, figure)
    ]
    target = output or folder / tracker.name
    tracker.write(runs, target)
    echo_unwrapped(f"{target}: {format_count(len(runs), 'run')}")
    echo_unwrapped(f"View them with: {tracker.view_command.format(folder=target)}")
