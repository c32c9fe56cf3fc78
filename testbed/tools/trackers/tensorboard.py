"""Export to TensorBoard, with one event directory per run.

Each point uses the sample count as its step and virtual time as its wall time, so TensorBoard's "Step" and "Relative"
axes show samples and virtual time.
"""

from collections.abc import Sequence
from pathlib import Path

lazy from matplotlib.image import imread
lazy from torch.utils.tensorboard import SummaryWriter
lazy from torch.utils.tensorboard.summary import hparams

from testbed.tools.trackers.tracked_run import TrackedRun, list_curves


def write(runs: Sequence[TrackedRun], out_dir: Path) -> None:
    """Write runs to `out_dir`, replacing earlier exports of the same runs."""
    for run in runs:
        root = out_dir / run.experiment / run.configuration.replace("/", "-")
        _write_run(run, root / run.algorithm / f"seed={run.seed}")
    figures = {run.experiment: file for run in runs for file in run.files if file.suffix == ".png"}
    for experiment, figure in figures.items():
        _write_figure(figure, out_dir / experiment / "comparison", runs[0].end_time)


def _write_run(run: TrackedRun, out_dir: Path) -> None:
    with _open_writer(out_dir) as writer:
        for name in list_curves(run.curve):
            for point in run.curve.to_dict("records"):
                writer.add_scalar(name, point[name], int(point["samples"]), run.start_time + point["time"])
        results = {f"results/{name}": value for name, value in run.results.items()}
        for tag, value in results.items():
            writer.add_scalar(tag, value, 0, run.end_time)
        # Omit the schema: TensorBoard would apply the first schema it finds to every run. If no schema is present,
        # TensorBoard infers one from all runs in the directory, across experiments.
        _schema, *session = hparams(run.parameters, results)  # type: ignore[no-untyped-call]
        for summary in session:
            writer.file_writer.add_summary(summary, walltime=run.end_time)


def _write_figure(figure: Path, out_dir: Path, timestamp: float) -> None:
    with _open_writer(out_dir) as writer:
        writer.add_image("comparison", imread(figure), 0, timestamp, dataformats="HWC")


def _open_writer(out_dir: Path) -> SummaryWriter:
    for old_file in out_dir.glob("events.out.tfevents.*"):
        old_file.unlink()
    return SummaryWriter(str(out_dir))
