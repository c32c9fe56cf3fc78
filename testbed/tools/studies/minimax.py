"""Minimax selection of an algorithm across workloads."""

from __future__ import annotations

import math
from collections.abc import Sequence

from testbed.analysis.measures.summary import Summary


def find_minimax(summaries: Sequence[Summary]) -> tuple[str, float] | None:
    """Return the algorithm with the smallest worst-case slowdown relative to the fastest, and that slowdown.

    Only algorithms that reach the target in every comparison qualify. Return None if there are none.
    """
    slowdowns: dict[str, list[float]] = {}
    for summary in summaries:
        best_time = summary.algorithms[0].time.value
        for result in summary.algorithms:
            if math.isfinite(result.time.value) and best_time > 0:
                slowdowns.setdefault(result.algorithm, []).append(result.time.value / best_time)
    worst = {label: max(factors) for label, factors in slowdowns.items() if len(factors) == len(summaries)}
    return min(worst.items(), key=lambda item: item[1], default=None)
