"""The errors of predicted round times and times to target, and whether the predicted ranking held."""

import math
from dataclasses import dataclass
from itertools import permutations
from statistics import median

from testbed.analysis.comparison import Comparison
from testbed.analysis.measures.algorithm_summary import AlgorithmSummary
from testbed.analysis.measures.summary import Summary
from testbed.tools.prediction.pairing import Pairing


@dataclass(frozen=True)
class Times:
    """A predicted and a real duration in seconds. Either is infinite if it was not reached."""

    predicted: float
    real: float

    @property
    def error(self) -> float | None:
        """The error of the prediction as a fraction of the real time; None if either is unknown."""
        if math.isinf(self.predicted) or not 0 < self.real < math.inf:
            return None
        return self.predicted / self.real - 1


@dataclass(frozen=True)
class Row:
    """The medians of one algorithm over the paired seeds."""

    configuration: str
    label: str
    name: str
    num_seeds: int
    round_time: Times
    time_to_target: Times
    limit: float
    """Seconds within which a run could have reached the target."""


def list_rows(pairing: Pairing) -> list[Row]:
    """Return a row for each algorithm, in the order of the real ranking."""
    rows = []
    for label, real in pairing.real.ranking.items():
        round_time = Times(compute_round_time(pairing.predicted, label), compute_round_time(pairing.real, label))
        to_target = Times(pairing.predicted.ranking[label].time.value, real.time.value)
        name = pairing.real.display_names[label]
        rows.append(Row(pairing.configuration, label, name, real.num_seeds, round_time, to_target, real.limit))
    return rows


def compute_round_time(comparison: Comparison, label: str) -> float:
    """Return the median over seeds of the time to the last round, divided by its number.

    Rounds are counted by the algorithm. Without a server, they are those of the fastest worker.
    """
    if timing := comparison.ranking[label].timing:  # nothing was evaluated
        return timing.seconds
    metrics = comparison.results.metrics
    times = []
    for _, rows in metrics[metrics["algorithm"] == label].groupby("seed"):
        last = rows["version"].max()
        times.append(rows["time"][rows["version"] == last].min() / last if last else math.inf)
    return float(median(times or [math.inf]))


def list_leads(comparison: Comparison) -> set[tuple[str, str]]:
    """Return the pairs of labels of which the first is ahead. Algorithms that share the verdict have no order."""
    summary = comparison.summary
    pairs = permutations(summary.ranked, 2)
    return {(first.algorithm, second.algorithm) for first, second in pairs if _leads(first, second, summary)}


def _leads(first: AlgorithmSummary, second: AlgorithmSummary, summary: Summary) -> bool:
    if first.timing and second.timing:
        return first.timing.seconds < second.timing.seconds
    if first in summary.fastest and second in summary.fastest:
        return False
    return summary.is_ahead(first, second)
