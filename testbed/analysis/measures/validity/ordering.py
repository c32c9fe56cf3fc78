"""Results that depend on the order in which a network lists its links or hosts."""

from itertools import permutations

from testbed.api.graph_planning import LISTED_EDGES
from testbed.network.routes import (
    compute_rtt,
    get_connection_rate,
)
from testbed.spec.run import RunSpec

MAX_INSPECTED = 24
"""Number of sites or workers whose routes are compared, which takes cubic time."""


def name_ranked_structure(run: RunSpec) -> str:
    """Return what the order of hosts defines in an algorithm, such as "ring graph", or an empty string."""
    if len(run.network.workers) < 3:
        return ""
    traits = run.algorithm.traits
    if traits.ordered_structure:
        return traits.ordered_structure
    if traits.has_graph_option and traits.graph not in ("complete", "measured", LISTED_EDGES):
        return f"{traits.graph} graph"
    return ""


def are_interchangeable(run: RunSpec) -> bool:
    """Return whether all workers are equally fast, and all pairs of them equally well connected."""
    network = run.network
    if len(set(run.compute.slowdown)) > 1:
        return False
    pairs = permutations(network.workers[:MAX_INSPECTED], 2)
    return len({(round(compute_rtt(network, *pair), 9), get_connection_rate(network, *pair)) for pair in pairs}) <= 1
