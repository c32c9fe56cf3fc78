"""Choice of a gossip graph, by the shared `graph` option or from measurements of the network.

Gossip on a graph with spectral gap 1 - lambda needs about 1 / (1 - lambda) rounds to reduce the consensus error by a
constant factor, so the best graph minimises round time / (1 - lambda).
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import lru_cache
from itertools import combinations
from typing import Literal

import numpy as np

from testbed.api.datatypes import Vector
from testbed.api.errors import PeerLostError
from testbed.api.graphs import Edges, Graph, GraphKind, build_graph, find_distances, find_shortest_ring, mixing_weights
from testbed.api.node import Node
from testbed.api.options import Options, RunSettings

GraphChoice = Literal[GraphKind, "measured"] | Edges
"""Value of the `graph` hyperparameter: a topology of `build_graph`, a ring ordered by `measure_ring`, or edges."""
LISTED_EDGES = "listed edges"
_THRESHOLDS = (1.2, 3.0)
"""Multiples of the slowest link of the minimum spanning tree, up to which a candidate includes all links."""
_build_shared = lru_cache(maxsize=2)(build_graph)


@dataclass(frozen=True, kw_only=True)
class GraphOptions(Options):
    """Base of the hyperparameters of an algorithm that gossips on a graph.

    It has no fields. Declare `graph: GraphChoice` with the paper's graph as the default; otherwise it is complete.
    """

    @property
    def graph_choice(self) -> GraphChoice:
        """The value of `graph`."""
        return getattr(self, "graph", "complete")

    @property
    def graph_name(self) -> str:
        """The value of `graph` if it is a name, and otherwise "listed edges"."""
        choice = self.graph_choice
        return choice if isinstance(choice, str) else LISTED_EDGES

    def check(self, run: RunSettings) -> None:
        """Require that explicit edges connect all workers of the network."""
        super().check(run)
        if isinstance(edges := self.graph_choice, str) or not run.workers:
            return
        for a, b in edges:
            if unknown := [name for name in (a, b) if name not in run.workers]:
                choices = ", ".join([*run.workers[:8], "..."] if run.workers[8:] else run.workers)
                raise ValueError(f'graph: "{unknown[0]}" is not a worker; use one of {choices}')
            if a == b:
                raise ValueError(f"graph: the edge [{a}, {b}] joins a worker to itself; remove it")
        reachable = find_distances(build_graph(edges, [run.workers]), first := run.workers[0])
        if isolated := [name for name in run.workers if name not in reachable]:
            raise ValueError(
                f"graph: no path joins {first} and {isolated[0]}; add an edge such as [{first}, {isolated[0]}]"
            )

    def build_graph(self, kind: GraphKind | Edges, workers: Sequence[str], sites: Sequence[Sequence[str]]) -> Graph:
        """Build a graph. Override this if the paper defines a topology differently.

        Args:
            kind: Topology or edges.
            workers: Worker names in rank order.
            sites: Worker names grouped by site.

        Returns:
            The result of the function `build_graph`, unless overridden. Simulated workers share it: do not modify it.
        """
        return _build_shared(kind, tuple(map(tuple, sites)))

    async def find_graph(self, node: Node) -> Graph:
        """Build the graph that `graph` selects. All workers must call this, because `measured` involves them all.

        Args:
            node: The calling worker.

        Returns:
            The neighbours of each worker.
        """
        if (choice := self.graph_choice) == "measured":
            ring = await measure_ring(node)
            return self.build_graph("ring", ring, [ring])
        return self.build_graph(choice, node.workers, node.sites)


async def measure_ring(node: Node) -> list[str]:
    """Time a model transfer between all pairs of workers, and return the ring order with the least total time.

    The first live worker computes the order, which ends at the slowest edge. A restarted worker fetches it from a peer.
    """
    workers, ranks = list(node.workers), np.zeros(0, np.float32)
    if node.restarted:  # empty vectors tell waiting peers to do without this worker
        _publish_probes(node, node.initial_model())
        node.publish(ranks, 0, name="link times")
        node.publish(ranks, 0, name="ring")
    else:
        own = await _measure_links(node, node.initial_model())
        node.publish(np.array([own.get(peer, 0.0) for peer in workers], np.float32), 0, name="link times")
    for peer in node.peers if node.restarted else workers[: node.rank]:
        if not len(ranks):
            ranks = await _pull_or_empty(node, peer, "ring")
    if not len(ranks):
        tasks = {peer: node.spawn(_pull_or_empty(node, peer, "link times")) for peer in workers}
        seconds = {peer: dict(zip(workers, (await task).tolist(), strict=False)) for peer, task in tasks.items()}
        ring = find_shortest_ring(workers, seconds)
        first = max(range(len(ring)), key=lambda index: seconds[ring[index]].get(ring[index - 1], 0.0))
        ranks = np.array([workers.index(name) for name in ring[first:] + ring[:first]], np.float32)
    node.publish(ranks, 1, name="ring")
    return [workers[int(rank)] for rank in ranks]


async def _pull_or_empty(node: Node, peer: str, name: str) -> Vector:
    with suppress(PeerLostError):
        return (await node.pull(peer, name=name)).vector
    return np.zeros(0, np.float32)


def _publish_probes(node: Node, probe: Vector) -> None:
    node.publish(probe[:0], 0, name="plan ping")
    node.publish(probe, 0, name="plan probe")


async def _measure_links(node: Node, probe: Vector) -> dict[str, float]:
    """Return the time to pull `probe` from each live peer."""
    _publish_probes(node, probe)
    seconds = {}
    for peer in [*node.workers[node.rank + 1 :], *node.workers[: node.rank]]:  # staggered to avoid contention
        with suppress(PeerLostError):
            await node.pull(peer, name="plan ping")  # opens the connection
            start = node.now()
            await node.pull(peer, name="plan probe")
            seconds[peer] = round(node.now() - start, 6)
    return seconds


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
    leader, seconds = node.workers[0], await _measure_links(node, probe)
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
