"""Agreement between two engines on the ranking of the algorithms in a sweep."""

import math
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import permutations

from testbed.analysis.measures.inference.significance import is_significantly_faster
from testbed.analysis.measures.summary import Summary
from testbed.analysis.sweep import SweepSummary, find_winner


@dataclass(frozen=True)
class Agreement:
    """Agreement of the simulator with the reference engine, counting only significant reference results."""

    num_winners: int
    """Number of configurations with a clear winner on the reference engine."""
    same_winner: int
    """Number of reference winners that also rank first in the simulator."""
    num_pairs: int
    """Number of algorithm pairs that differ significantly within a configuration."""
    same_order: int


def compute_agreement(reference: SweepSummary, model: SweepSummary) -> Agreement:
    """Compare the rankings in the configurations common to both sweeps."""
    modelled = {tuple(values.items()): summary for values, summary in model.configs}
    common = [(ref, modelled[key]) for values, ref in reference.configs if (key := tuple(values.items())) in modelled]
    winners = [(find_winner(ref), _get_fastest(other)) for ref, other in common if find_winner(ref)]
    orders = [order for ref, other in common for order in _compare_pairs(ref, other)]
    return Agreement(len(winners), sum(a == b for a, b in winners), len(orders), sum(orders))


def _get_fastest(summary: Summary) -> str:
    """Return the algorithm with the lowest median time to target, or an empty string if all miss the target."""
    first = summary.algorithms[0]
    return first.algorithm if math.isfinite(first.time.value) and not first.is_control else ""


def _compare_pairs(ref: Summary, other: Summary) -> Iterator[bool]:
    """Yield, for each significantly ordered pair in `ref`, whether `other` has the same order."""
    times = {result.algorithm: result.time.value for result in other.algorithms}
    for first, second in permutations([result for result in ref.ranked if result.algorithm in times], 2):
        if is_significantly_faster(first, second, ref.resolution):
            yield times[first.algorithm] < times[second.algorithm]
