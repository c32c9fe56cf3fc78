"""Choice of a gossip graph from measurements of the network.

Gossip on a graph with spectral gap 1 - lambda needs about 1 / (1 - lambda) rounds to reduce the consensus error by a
constant factor, so the best graph minimises round time / (1 - lambda).
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import combinations

import numpy as np

from testbed.api.datatypes import Vector
from testbed.api.graphs import Graph, build_graph, mixing_weights
from testbed.api.node import Node

_THRESHOLDS = (1.2, 3.0)
"""Multiples of the slowest link of the minimum spanning tree, up to which a candidate includes all links."""


def spectral_gap(graph: Graph) -> float:
    """Compute 1 - lambda, where lambda is the second largest eigenvalue modulus of the graph's mixing matrix.

    Args:
        graph: Communication graph, weighted as by `mixing_weights`.

    Returns:
        A value from 0 for a disconnected graph to 1 for a complete one.
    """
    rows = [mixing_weights(graph, worker) for worker in graph]
    matrix = np.array([[row.get(peer, 0.0) for peer in graph] for row in rows])
    matrix += np.diag(1 - matrix.sum(axis=1))
    return round(1 - float(np.abs(np.linalg.eigvalsh(matrix - 1 / len(graph))).max()), 9)


def list_candidate_graphs(sites: Sequence[Sequence[str]], seconds: Mapping[str, Mapping[str, float]]) -> list[Graph]:
    """Return the distinct graphs among those of `build_graph`, the minimum spanning tree and the graphs of fast links.

    `seconds[a][b]` is the transfer time from b to a. A link counts with its slower direction.
    """
    workers = [worker for site in sites for worker in site]
    costs = {(a, b): max(seconds[a][b], seconds[b][a]) for a, b in combinations(workers, 2)}
    components, tree = {worker: worker for worker in workers}, []
    for a, b in sorted(costs, key=costs.__getitem__):  # Kruskal's algorithm
        if (kept := components[a]) != (merged := components[b]):
            components = {worker: kept if root == merged else root for worker, root in components.items()}
            tree.append((a, b))
    bottleneck = max((costs[edge] for edge in tree), default=0.0)
    edge_sets = [set(tree), *({edge for edge in costs if costs[edge] <= factor * bottleneck} for factor in _THRESHOLDS)]
    graphs = [build_graph(kind, sites) for kind in ("ring", "sites", "exponential", "complete")]
    graphs += [{a: [b for b in workers if (a, b) in edges or (b, a) in edges] for a in workers} for edges in edge_sets]
    return [graph for index, graph in enumerate(graphs) if graph not in graphs[:index]]


async def plan_graph(node: Node, probe: Vector, compute_time: float) -> dict[str, float]:
    """Choose the gossip graph with the least round time / spectral gap. All workers must call this together.

    Each worker times a transfer from every peer. Rank 0 derives up to seven candidates: the graphs of `build_graph`,
    the minimum spanning tree and two graphs of the fastest links. The workers then time a round of gossip on each,
    which includes contention for shared links. All of this takes time on the run's clock. Rank 0 logs the
    `round_time` and `spectral_gap` of the chosen graph.

    Args:
        node: The calling worker.
        probe: Vector of the size that a round sends.
        compute_time: Seconds that this worker computes in a round.

    Returns:
        This worker's weights for `Node.mix`.

    Raises:
        PeerLostError: If a worker fails.
    """
    leader, seconds = node.workers[0], {}
    node.publish(probe[:0], 0, name="plan ping")
    node.publish(probe, 0, name="plan probe")
    for peer in [*node.workers[node.rank + 1 :], *node.workers[: node.rank]]:  # staggered to avoid contention
        await node.pull(peer, name="plan ping")  # opens the connection
        start = node.now()
        await node.pull(peer, name="plan probe")
        seconds[peer] = round(node.now() - start, 6)
    await node.send(leader, "plan links", meta={"seconds": seconds, "compute": compute_time})
    coordinator = node.spawn(_coordinate(node)) if node.name == leader else None
    while not (trial := await node.recv("plan graph", leader)).meta["is_final"]:
        start = node.now()
        await node.mix(trial.meta["weights"], "plan trial", probe, version=trial.version)
        await node.send(leader, "plan time", version=trial.version, meta={"seconds": node.now() - start})
    if coordinator:
        await coordinator
    return dict(trial.meta["weights"])


async def _coordinate(node: Node) -> None:
    """Have the workers try each candidate, and send them the best."""

    async def announce(graph: Graph, version: int, *, is_final: bool) -> None:
        metas = {worker: {"weights": mixing_weights(graph, worker), "is_final": is_final} for worker in node.workers}
        for task in [node.spawn(node.send(w, "plan graph", version=version, meta=meta)) for w, meta in metas.items()]:
            await task

    reports = await node.gather("plan links", node.workers)
    compute_time = max(report.meta["compute"] for report in reports)
    graphs = list_candidate_graphs(node.sites, {report.sender: report.meta["seconds"] for report in reports})
    round_times = []
    for version, graph in enumerate(graphs):
        await announce(graph, version, is_final=False)
        reports = await node.gather("plan time", node.workers, version=version)
        round_times.append(compute_time + max(report.meta["seconds"] for report in reports))
    gaps = [spectral_gap(graph) for graph in graphs]
    best = min(range(len(graphs)), key=lambda index: round_times[index] / gaps[index])
    node.log("round_time", round_times[best])
    node.log("spectral_gap", gaps[best])
    await announce(graphs[best], len(graphs), is_final=True)
