"""One warning in place of those that `fair: true` settles."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from testbed.listing import join_names
from testbed.record.caveat import Caveat, select_caveats
from testbed.spec.horizon import CONSENSUS
from testbed.spec.run import RunSpec
from testbed.spec.sections.fair import has_default_graph

ASPECTS = {"weighting": "the weighting of workers", "score": "the model that is scored", "graph": "the gossip graph"}
"""What `fair: true` aligns, by kind of caveat."""


def find_unaligned(runs: Collection[RunSpec]) -> set[str]:
    """Return the keys of `ASPECTS` for which some runs have a default that `fair: true` changes."""
    kinds = set()
    for run in runs:
        if not run.workload.weighting:
            kinds.add("weighting")
        if run.horizon.score == CONSENSUS and run.algorithm.traits.supplies_average:
            kinds.add("score")
        if has_default_graph(run.algorithm):
            kinds.add("graph")
    return kinds


def suggest_fair(caveats: Sequence[Caveat], kinds: Collection[str], min_kinds: int = 1) -> list[Caveat]:
    """Replace the warnings of these kinds with one that names `fair: true`, if at least `min_kinds` occur."""
    replaced = [caveat for caveat in select_caveats(caveats) if caveat.kind in kinds]
    aspects = list(dict.fromkeys(ASPECTS[caveat.kind] for caveat in replaced))
    if len(aspects) < min_kinds:
        return list(caveats)
    text = f"The algorithms' defaults differ in {join_names(aspects)}"
    merged = Caveat("fair", "warning", text, action='add "fair: true" to compare them on equal terms')
    return [merged, *(caveat for caveat in caveats if caveat not in replaced)]
