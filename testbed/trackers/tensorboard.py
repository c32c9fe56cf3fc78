"""Runs for TensorBoard: a folder of events for each.

The step of a point is the number of samples, its wall-clock time the virtual time. So the horizontal axes "Step" and
"Relative" of TensorBoard show curves over samples and over virtual time.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from testbed.trackers.tracked_run import CURVES, TrackedRun

if TYPE_CHECKING:
    from torch.utils.tensorboard import SummaryWriter


def write(runs: Sequence[TrackedRun], folder: Path) -> None:
    """Write every run into `folder`, in the place of what an earlier export has left of it."""
    for run in runs:
        _write_run(run, folder / run.experiment / run.part.replace("/", "-") / run.algorithm / f"seed={run.seed}")
    figures = {run.experiment: file for run in runs for file in run.files if file.suffix == ".png"}
    for experiment, figure in figures.items():
        _write_figure(figure, folder / experiment / "comparison", runs[0].ended)


def _write_run(run: TrackedRun, folder: Path) -> None:
    from torch.utils.tensorboard.summary import hparams

    with _writer(folder) as writer:
        for name in CURVES:
            if name in run.curve:
                for point in run.curve.to_dict("records"):
                    writer.add_scalar(name, point[name], int(point["samples"]), run.began + point["time"])
        for name, value in run.results.items():
            writer.add_scalar(f"results/{name}", value, 0, run.ended)
        results = {f"results/{name}": value for name, value in run.results.items()}
        # TensorBoard applies the first schema that it finds to all runs. Without any, it derives one from all of
        # them, including those of other experiments in the same folder.
        _schema, *session = hparams(run.parameters, results)  # type: ignore[no-untyped-call]
        for summary in session:
            writer.file_writer.add_summary(summary, walltime=run.ended)


def _write_figure(figure: Path, folder: Path, ended: float) -> None:
    from matplotlib.image import imread

    with _writer(folder) as writer:
        writer.add_image("comparison", imread(figure), 0, ended, dataformats="HWC")


def _writer(folder: Path) -> SummaryWriter:
    from torch.utils.tensorboard import SummaryWriter

    for earlier in folder.glob("events.out.tfevents.*"):
        earlier.unlink()
    return SummaryWriter(str(folder))
