"""`testbed calibrate`: measure the simulator's timing error for an experiment."""

from __future__ import annotations

from pathlib import Path

import typer

from testbed.commands.options import AtOnce, File, Limit, ResultsFolder
from testbed.commands.run import interruptible
from testbed.terminal.console import say, say_whole, show


def calibrate(file: File, results: ResultsFolder = Path("results"), jobs: AtOnce = None, timeout: Limit = 3600) -> None:
    """Measure the timing error of the sim engine.

    Runs the experiment's first seed and a set of network probes on both the sim and virtual engines.
    """
    from testbed.runner.calibration import calibrate as run_calibration
    from testbed.terminal.listener import Terminal

    with interruptible():
        outcome = run_calibration(file, results, jobs, timeout, Terminal())
    if outcome.calibration is not None:
        from testbed.terminal.calibration_table import calibration_table

        show(calibration_table(outcome.calibration))
        say(f"{outcome.truth}.")
        for path in outcome.files:
            say_whole(str(path))
    if outcome.failed:
        raise typer.Exit(1)
