"""A simulated run of one seed, which `make run-experiment` shows while the guest kernel compiles.

The runs go to a temporary directory, so they can neither replace nor join stored results. Only a labelled figure is
kept. Neither it nor the text ranks the algorithms, because the emulated runs that follow may give another order.
"""

import logging
import os
import sys
import tempfile
from dataclasses import replace
from pathlib import Path

from testbed.engines.virtual.kernel.__main__ import interrupt_on_signals
from testbed.engines.virtual.kernel.progress import StateProgress
from testbed.errors import IncompleteError, UserError
from testbed.paths import restore_ownership
from testbed.record.symlinks import check_paths
from testbed.runner.events import Listener
from testbed.runner.experiment import ExecutionOptions, run_experiment
from testbed.runner.loading import read_experiment
from testbed.runner.reporting.preview import draw_preview, select_first_seed
from testbed.spec.loader.expand import expand
from testbed.system.matplotlib_backend import drop_rejected_backend

PREFIX = f"{'preview':12} "
"""Label of each line, aligned with those of the other set-up steps."""


def preview(file: Path, results: Path = Path("results")) -> list[str]:
    """Simulate the first seed of the first configuration, and draw it as `NAME-preview.png` in `results`.

    Controls are omitted.

    Returns:
        A line with each algorithm's outcome, in file order, and one with the path of the figure.

    Raises:
        UserError: If the experiment cannot be simulated.
    """
    path = results / f"{read_experiment(file).name}-preview.png"
    check_paths([path], results)
    sweep = read_experiment(file, "sim")
    labels = {run.algorithm.label for run in select_first_seed(expand(sweep.first))}
    algorithms = tuple(config for config in sweep.first.algorithms if config.label in labels)
    experiment = sweep.first.model_copy(update={"seeds": sweep.first.seeds[:1], "algorithms": algorithms})
    sweep = replace(sweep, configs=(replace(sweep.configs[0], experiment=experiment),))
    with tempfile.TemporaryDirectory(prefix="wan-testbed-preview-") as directory:
        run_experiment(sweep, Path(directory), ExecutionOptions(report=False), Listener())
        with restore_ownership(path):
            comparison = draw_preview(sweep.runs, Path(directory), path)
        if comparison is None:
            raise UserError(f"{file}: no simulated run has an evaluation")
        summary = comparison.summary
    rows = {row.algorithm: row for row in summary.algorithms}
    outcomes = [
        f"{summary.display_names[label]} {'reaches' if rows[label].num_reached else 'misses'} {summary.goal}"
        for label in (config.label for config in experiment.algorithms)
        if label in rows
    ]
    return [*outcomes, f"figure: {path}"]


def main(file: str) -> None:
    """Print the preview of an experiment. Errors are left to the emulated run, which reports them in full."""
    print(f"{PREFIX}simulating one seed of {file} while the guest kernel compiles", flush=True)
    try:
        lines = [*preview(Path(file)), "this was a simulation, not the result; the emulated runs follow"]
    except UserError, IncompleteError, OSError:
        lines = ["unavailable for this experiment"]
    print("".join(f"{PREFIX}{line}\n" for line in lines), end="", flush=True)


if __name__ == "__main__":
    interrupt_on_signals()
    drop_rejected_backend()
    logging.disable(logging.WARNING)  # warnings about the sim engine do not apply to the emulated runs
    try:
        main(sys.argv[1])
    except KeyboardInterrupt:
        sys.exit(130)
    finally:
        if state_dir := os.environ.get("TESTBED_PROGRESS"):
            StateProgress(Path(state_dir, "preview")).write("finished")
