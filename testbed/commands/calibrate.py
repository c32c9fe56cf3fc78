"""`testbed calibrate`: measure the simulator's timing error for an experiment."""

from pathlib import Path

import typer

from testbed.commands.options import File, Jobs, ResultsDir, Timeout
from testbed.commands.run import handle_interrupt
from testbed.terminal.console import echo, echo_unwrapped, show
lazy from testbed.terminal.listener import TerminalListener
lazy from testbed.tools.calibrate.run import calibrate as run_calibration
lazy from testbed.tools.calibrate.terminal import build_calibration_table


def calibrate(file: File, results: ResultsDir = Path("results"), jobs: Jobs = None, timeout: Timeout = 3600) -> None:
    """Measure the timing error of the sim engine.

    Runs the experiment's first seed and a set of network probes on both the sim and virtual engines.
    """
    with handle_interrupt():
        outcome = run_calibration(file, results, jobs, timeout, TerminalListener())
    if outcome.calibration is not None:
        show(build_calibration_table(outcome.calibration))
        echo(f"{outcome.caption}.")
        for path in outcome.files:
            echo_unwrapped(str(path))
    if outcome.num_failed:
        raise typer.Exit(1)
