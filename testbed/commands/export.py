"""`testbed export`: export finished runs to TensorBoard, Weights & Biases or MLflow."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from testbed.analysis.text.formatting import format_count
from testbed.commands.options import OtherEngine, ResultsFolder, can_be, refuse_engine
from testbed.errors import UserError
from testbed.terminal.console import say_whole

if TYPE_CHECKING:
    from testbed.trackers.catalogue import Tracker


def _get_tracker(name: str) -> Tracker:
    from testbed.spec.parsing.diagnostics import unknown
    from testbed.trackers.catalogue import TRACKERS

    if name not in TRACKERS:
        raise typer.BadParameter(unknown(name, "a tracker", TRACKERS), param_hint="'--to'")
    return TRACKERS[name]


def export(
    source: Annotated[
        Path, typer.Argument(metavar="FILE|DIR", callback=can_be, help="An experiment file or its results directory.")
    ],
    to: Annotated[str, typer.Option(metavar="[tensorboard|wandb|mlflow]", help="Tracker to export to.")],
    output: Annotated[
        Path | None, typer.Option("--output", "--into", help="Directory; default: results/<experiment>/<tracker>.")
    ] = None,
    engine: OtherEngine = None,
    results: ResultsFolder = Path("results"),
) -> None:
    """Export runs to TensorBoard, Weights & Biases or MLflow.

    Exports the parameters, curves and results of every finished run, replacing any earlier export. Nothing is uploaded.
    """
    tracker = _get_tracker(to)
    tracker.require_packages()
    from testbed.runner.comparison import compare, compare_folder
    from testbed.runner.experiment import begun
    from testbed.trackers.tracked_run import tracked_runs

    if source.is_dir():
        refuse_engine(source, engine)
        folder = source
        comparison = compare_folder(folder.resolve())
    else:
        sweep = begun(source, engine, results)
        folder = results / sweep.name
        comparison = compare(sweep, results)
    if comparison is None:
        raise UserError(f"{folder} contains no finished runs; run the experiment first")
    figures = [folder / name for name in ("time_to_accuracy.png", "sweep.png") if (folder / name).is_file()]
    figure = next(iter(figures), folder / "time_to_accuracy.png")
    runs = [
        run for values, part in comparison.parts for run in tracked_runs(comparison.folder.name, values, part, figure)
    ]
    target = output or folder / tracker.name
    tracker.write(runs, target)
    say_whole(f"{target}: {format_count(len(runs), 'run')}")
    say_whole(f"View them with: {tracker.view.format(folder=target)}")
