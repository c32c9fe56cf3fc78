"""`testbed export`: finished runs for TensorBoard, Weights & Biases or MLflow."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from testbed.commands.options import OtherEngine, ResultsFolder, can_be, refuse_engine
from testbed.errors import UserError
from testbed.terminal.console import say_whole, several

if TYPE_CHECKING:
    from testbed.trackers.catalogue import Tracker


def _tracker(word: str) -> Tracker:
    from testbed.spec.parsing.diagnostics import unknown
    from testbed.trackers.catalogue import TRACKERS

    if word not in TRACKERS:
        raise typer.BadParameter(unknown(word, "a tracker", TRACKERS), param_hint="'--to'")
    return TRACKERS[word]


def export(
    source: Annotated[
        Path,
        typer.Argument(
            metavar="FILE|FOLDER", callback=can_be, help="An experiment file, or its folder of results.",
            show_default=False,
        ),
    ],
    to: Annotated[
        str, typer.Option(metavar="[tensorboard|wandb|mlflow]", help="The tracker to export to.", show_default=False)
    ],
    into: Annotated[
        Path | None, typer.Option(help="The folder to write to; default: results/<experiment>/<tracker>.")
    ] = None,
    engine: OtherEngine = None,
    results: ResultsFolder = Path("results"),
) -> None:  # fmt: skip
    """Export runs to TensorBoard, Weights & Biases or MLflow.

    Every finished run becomes a run there, with its parameters, curves and results. Exporting again replaces it.
    Nothing is uploaded.
    """
    tracker = _tracker(to)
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
        raise UserError(f"{folder} holds no finished run; run the experiment first")
    drawn = [folder / name for name in ("time_to_accuracy.png", "sweep.png") if (folder / name).is_file()]
    figure = next(iter(drawn), folder / "time_to_accuracy.png")
    runs = [
        run for values, found in comparison.parts for run in tracked_runs(comparison.folder.name, values, found, figure)
    ]
    target = into or folder / tracker.name
    tracker.write(runs, target)
    say_whole(f"{target}: {several(len(runs), 'run')}")
    say_whole(f"Show them with: {tracker.view.format(folder=target)}")
