"""The last output of a run on real hosts: what emulation or simulation had predicted, beside what happened."""

import logging
from pathlib import Path

from testbed.analysis.figures.comparison import save_figure
from testbed.runner.reporting.comparison import DirectoryComparison
from testbed.spec.metric import METRICS
from testbed.terminal.console import echo, echo_unwrapped, show_blocks
from testbed.tools.prediction.errors import list_rows
from testbed.tools.prediction.figure import plot_predictions
from testbed.tools.prediction.pairing import pair_runs
from testbed.tools.prediction.text import build_table, describe_rankings, describe_source

log = logging.getLogger(__name__)
FIGURE = "predicted_and_real"


def show_predictions(comparison: DirectoryComparison, results: Path, name: str) -> None:
    """Print the table and save the figure, if the experiment `name` also has emulated or simulated results."""
    pairings = []
    mismatches = []
    for values, real in comparison.configs:
        configuration = real.experiment.rpartition("/")[2] if values else ""
        pairing, unusable = pair_runs(real, results, name, configuration)
        mismatches += unusable
        if pairing is not None:
            pairings.append(pairing)
    if mismatches:
        log.warning("%s; repeat the outdated runs to compare them", mismatches[0])
    if not pairings:
        for stale in comparison.path.glob(f"{FIGURE}.*"):
            stale.unlink()
        return

    rows = [row for pairing in pairings for row in list_rows(pairing)]
    real = pairings[0].real.results
    trains = not real.lacks_dataset
    target = ""
    if trains and real.horizon.has_target:
        target = METRICS[real.horizon.metric].format_target(real.horizon.target)
    heading = f"Predicted and real ({describe_source(pairings, rows)})."
    sentences = [heading, *describe_rankings(pairings)]
    show_blocks([" ".join(sentences), build_table(rows, target, trains)])
    figure = plot_predictions(pairings, rows, " ".join(sentences[:2]), target, trains)
    png, *_ = save_figure(figure, comparison.path, FIGURE)
    echo("")
    echo_unwrapped(f"Predicted and real: {png}")
