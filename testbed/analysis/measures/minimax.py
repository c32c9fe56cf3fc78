"""Which algorithm is never far behind, whatever is trained."""

from __future__ import annotations

import math
from collections.abc import Sequence

from testbed.analysis.measures.summary import Summary


def safest(summaries: Sequence[Summary]) -> tuple[str, float] | None:
    """Return the algorithm that is least behind the first one where it is furthest behind, and by what factor.

    Only algorithms that arrive in every comparison count; None if there is none.
    """
    behind: dict[str, list[float]] = {}
    for summary in summaries:
        first = summary.algorithms[0].time.middle
        for one in summary.algorithms:
            if math.isfinite(one.time.middle) and first > 0:
                behind.setdefault(one.algorithm, []).append(one.time.middle / first)
    worst = {label: max(factors) for label, factors in behind.items() if len(factors) == len(summaries)}
    return min(worst.items(), key=lambda item: item[1], default=None)
