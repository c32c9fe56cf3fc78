"""Communication graphs and mixing weights for decentralised algorithms."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import combinations
from typing import Literal, TypeAlias

Graph: TypeAlias = dict[str, list[str]]
"""Undirected graph as adjacency lists, each in worker order."""
GraphKind: TypeAlias = Literal["ring", "exponential", "sites", "complete"]
"""Graph topology; see `build_graph`."""


def build_ring(workers: Sequence[str], distances: Sequence[int] = (1,), *, closed: bool = True) -> Graph:
    """Build a ring, optionally with chords.

    Args:
        workers: Worker names in ring order.
        distances: Offsets at which workers are connected, in both directions.
        closed: Whether offsets wrap around. If false, the ring becomes a path.

    Returns:
        The neighbours of each worker.
    """
    size = len(workers)
    graph: Graph = {}
    for rank, worker in enumerate(workers):
        ranks = {rank + sign * distance for distance in distances for sign in (1, -1)}
        ranks = {peer % size for peer in ranks} if closed else ranks & set(range(size))
        graph[worker] = [workers[peer] for peer in sorted(ranks - {rank})]
    return graph


def build_graph(kind: GraphKind, sites: Sequence[Sequence[str]]) -> Graph:
    """Build a communication graph over the workers of all sites.

    Args:
        kind: Topology. `ring` orders workers by site, to minimise inter-site edges. `exponential` adds chords at
            offsets 2, 4, 8, ... `sites` is a clique per site plus a ring over the first worker of each. `complete`
            connects all pairs.
        sites: Worker names grouped by site, usually `node.sites`.

    Returns:
        The neighbours of each worker.
    """
    workers = [worker for site in sites for worker in site]
    if kind == "ring":
        return build_ring(workers)
    if kind == "exponential":  # offsets up to N / 2
        return build_ring(workers, [2**power for power in range((len(workers) // 2).bit_length())])
    if kind == "complete":
        return {worker: [peer for peer in workers if peer != worker] for worker in workers}
    pairs = {pair for site in sites for pair in combinations(site, 2)}
    pairs |= {(head, peer) for head, peers in build_ring([site[0] for site in sites]).items() for peer in peers}
    return {worker: [peer for peer in workers if {(worker, peer), (peer, worker)} & pairs] for worker in workers}


def mixing_weights(graph: Graph, worker: str) -> dict[str, float]:
    """Compute a worker's Metropolis-Hastings weights for `Node.mix`.

    Edge (i, j) has weight 1 / (1 + max(deg i, deg j)), which is 1/3 on a ring. The weights are symmetric, so mixing
    preserves the sum over all workers.

    Args:
        graph: Communication graph.
        worker: Name of the worker.

    Returns:
        The weight of each neighbour. The self-weight is 1 minus their sum.
    """
    return {peer: 1 / (1 + max(len(graph[worker]), len(graph[peer]))) for peer in graph[worker]}


# Backward-compatible aliases
ring = build_ring
graph_of = build_graph
