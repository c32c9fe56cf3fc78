"""Whether two engines rank the algorithms of a sweep in the same order."""

from __future__ import annotations

import math
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import permutations

from testbed.analysis.measures.summary import Summary
from testbed.analysis.measures.sweep import Swept, clearly_faster, winner


@dataclass(frozen=True)
class Agreement:
    """How far a model agrees with the reference engine. Only its clear results count (`clearly_faster`, `winner`)."""

    firsts: int
    """combinations with a clear winner on the reference engine."""
    same_first: int
    """of these, combinations with the same winner in the model."""
    pairs: int
    """of algorithms within a combination, one of which is clearly faster than the other."""
    same_order: int


def agreement(truth: Swept, model: Swept) -> Agreement:
    """Compare the combinations that both sweeps have."""
    modelled = {tuple(values.items()): summary for values, summary in model.parts}
    both = [(real, modelled[key]) for values, real in truth.parts if (key := tuple(values.items())) in modelled]
    firsts = [(winner(real), _first(other)) for real, other in both if winner(real)]
    orders = [order for real, other in both for order in _orders(real, other)]
    return Agreement(len(firsts), sum(a == b for a, b in firsts), len(orders), sum(orders))


def _first(summary: Summary) -> str:
    """The algorithm whose median run reaches the target first; empty where none does."""
    first = summary.algorithms[0]
    return first.algorithm if math.isfinite(first.time.middle) and not first.control else ""


def _orders(real: Summary, other: Summary) -> Iterator[bool]:
    """For each clearly ordered pair, whether the other engine orders it the same way."""
    times = {one.algorithm: one.time.middle for one in other.algorithms}
    for first, second in permutations(real.ranked, 2):
        if {first.algorithm, second.algorithm} <= times.keys() and clearly_faster(first, second, real.resolution):
            yield times[first.algorithm] < times[second.algorithm]
