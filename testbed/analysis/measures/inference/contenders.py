"""The choice of the algorithms that get more seeds under `seeds: auto`."""

import math
from collections.abc import Mapping, Sequence

from testbed.analysis.measures.algorithm_summary import AlgorithmSummary
from testbed.analysis.measures.inference.significance import is_practical_tie, is_significantly_faster


def choose_seed_counts(
    ranked: Sequence[AlgorithmSummary], resolution: float, limits: Mapping[str, int]
) -> dict[str, int]:
    """Return the new number of seeds of each algorithm that needs more; empty if the experiment is finished.

    The leader is compared with every other algorithm at every look. One that an earlier leader had beaten therefore
    returns if the present leader has not beaten it.

    Args:
        ranked: The ranked algorithms, fastest first. Each has the first seeds of one sequence.
        resolution: Evaluation interval in seconds.
        limits: The `max_seeds` of the entries that have one, by label.
    """
    if not ranked or math.isinf(ranked[0].time.value):
        return {}
    first, *others = ranked
    assert first.sequential is not None
    counts: dict[str, int] = {}
    for other in others:
        if is_significantly_faster(first, other, resolution) or is_practical_tie(first, other):
            continue
        pair = (first, other)
        wanted = first.sequential.count_next_seeds(min(row.num_seeds for row in pair))
        wanted = min(wanted, *(limits.get(row.algorithm, wanted) for row in pair))
        for row in pair:
            if wanted > counts.get(row.algorithm, row.num_seeds):
                counts[row.algorithm] = wanted
    return counts
