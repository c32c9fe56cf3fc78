"""Results that depend on the order in which a network lists its links or hosts."""

from __future__ import annotations

from contextlib import suppress
from itertools import permutations

from testbed.analysis.algorithm_names import load_builtin
from testbed.api import GraphOptions
from testbed.network.routes import (
    compute_rtt,
    get_connection_rate,
)
from testbed.spec.builtin_algorithms import RING_ALGORITHMS
from testbed.spec.run import RunSpec

MAX_INSPECTED = 24
"""Number of sites or workers whose routes are compared, which takes cubic time."""
_STRUCTURES = {"groups_in_turn": "turns", "gssp": "groups", "pipeline": "stages", "sgp": "graph"}
"""What the order of hosts defines, other than a ring collective or the `graph` option."""


def name_ranked_structure(run: RunSpec) -> str:
    """Return what the order of hosts defines in a built-in algorithm, such as "ring graph", or an empty string."""
    config = run.algorithm
    if config.file or config.programs or len(run.network.workers) < 3:
        return ""
    if config.name in _STRUCTURES:
        return _STRUCTURES[config.name]
    if config.name in RING_ALGORITHMS:
        return "" if config.hyper.get("ring") == "measured" else "ring"
    with suppress(KeyError, TypeError, ValueError):  # settings of another version
        if algorithm := load_builtin(config):
            choice = GraphOptions.of(algorithm.hyper).graph_choice
            if isinstance(choice, str) and choice not in ("complete", "measured"):
                return f"{choice} graph"
    return ""


def are_interchangeable(run: RunSpec) -> bool:
    """Return whether all workers are equally fast, and all pairs of them equally well connected."""
    network = run.network
    if len(set(run.compute.slowdown)) > 1:
        return False
    pairs = permutations(network.workers[:MAX_INSPECTED], 2)
    return len({(round(compute_rtt(network, *pair), 9), get_connection_rate(network, *pair)) for pair in pairs}) <= 1
