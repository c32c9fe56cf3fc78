"""Hop: heterogeneity-aware decentralised SGD with a bounded iteration gap.

Luo, Lin, Zhuo, Qian: "Hop: Heterogeneity-Aware Decentralized Training", ASPLOS 2019 (arXiv:1902.01064).

    worker i, step k:  acquire a token from each neighbour, which issues G initially and one per step
                       send x;  g = gradient at x
                       x = mean(x, the neighbours' models of step k) - eta g,  without waiting for the slowest b

The tokens bound the iteration gap between neighbours to G. The b slowest neighbours are backup workers, whose models
are included only if they have already arrived. With b = 0 on a regular graph, this is `dpsgd`.

`staleness: s` uses bounded staleness instead of backup workers. Each neighbour's latest model must be from a step
j >= k - s, and has weight j - (k - s) + 1.

`skip: n` lets a straggler skip up to n steps when all its neighbours are at least two steps ahead. Before resuming at
step k, it averages with their models of step k - 1.

There is no public code. The skipping rule and the weights are reconstructed.
"""

from dataclasses import dataclass, replace
from typing import Annotated

from annotated_types import Ge, Le

from testbed.api import (
    PLAIN_SGD,
    Algorithm,
    GraphChoice,
    GraphOptions,
    Message,
    Node,
    Range,
    Traits,
    Vector,
    weighted_mean,
)

MAX_STEPS_UNUSED = 30
"""Number of consecutive steps after which a worker warns that it has dropped all models of a neighbour."""


@dataclass(frozen=True)
class Hyper(GraphOptions):
    """Hyperparameters of Hop."""

    max_gap: Annotated[int, Ge(1), Le(1_000_000)] = 5
    """G: maximum iteration gap between neighbours."""
    backup: Annotated[int, Ge(0), Le(10_000)] = 1
    """b: number of backup workers; a worker always waits for at least one neighbour."""
    staleness: Annotated[int, Ge(0), Le(1_000_000)] | None = None
    """s: staleness bound; if set, it replaces backup workers."""
    skip: Annotated[int, Ge(0), Le(1_000_000)] = 0
    """n: maximum number of steps skipped at a time."""
    graph: GraphChoice = "exponential"
    """Communication graph, as for `dpsgd`; on a ring, one backup worker is half of the neighbours."""


class Hop(Algorithm[Hyper]):
    """Decentralised SGD with backup workers and a bounded iteration gap."""

    Hyper = Hyper
    reference = "Luo et al., Hop: Heterogeneity-Aware Decentralized Training, 2019, arXiv:1902.01064"
    family = "gossip"
    status = "reconstructed"
    published = ("max_gap", "backup", "staleness", "skip", "graph")
    search_space = {"max_gap": Range(1, 20), "skip": (0, 10)}

    async def worker(self, node: Node) -> None:
        neighbours = (await self.hyper.find_graph(node))[node.name]
        x, optimiser, step = node.initial_model(), node.optimiser(), 0
        self.peer_steps = dict.fromkeys(neighbours, 0)  # step of the latest token from each neighbour
        self.latest_models = {peer: Message(peer, "model", 0, x, {}) for peer in neighbours}
        self.last_used = dict.fromkeys(neighbours, 0)  # latest step that included the model of each neighbour
        while True:
            step += 1
            await self.take_tokens(node, step)
            lag = min(self.peer_steps.values(), default=0) - step
            if self.hyper.skip and lag > 1:
                step += min(lag, self.hyper.skip)
                x = await self.average(node, x, step - 1)
            node.spawn(node.broadcast(neighbours, "token", version=step))
            node.spawn(node.broadcast(neighbours, "model", x, version=step))
            gradient = await node.gradient(x)
            x = await self.average(node, x, step)
            optimiser.step(x, gradient.vector, node.lr)
            node.snapshot(x, step)

    async def take_tokens(self, node: Node, step: int) -> None:
        """Block until `step` is at most `max_gap` ahead of every neighbour."""
        for peer in self.peer_steps:
            while self.peer_steps[peer] < step - self.hyper.max_gap:
                self.peer_steps[peer] = (await node.recv("token", peer)).version
            while (token := node.poll("token", peer)) is not None:
                self.peer_steps[peer] = token.version

    async def average(self, node: Node, x: Vector, step: int) -> Vector:
        """Average `x` with the neighbours' models from `step`, or their latest models within the staleness bound."""
        neighbours = list(self.latest_models)
        if self.hyper.staleness is None:
            quorum = max(len(neighbours) - self.hyper.backup, 1)
            ready = await node.gather_some("model", neighbours, quorum=quorum, version=step) if neighbours else []
            self.last_used.update((message.sender, step) for message in ready)
            if step - min(self.last_used.values(), default=step) >= MAX_STEPS_UNUSED:
                problem = f"some edges of the graph were never used in {MAX_STEPS_UNUSED} consecutive steps"
                cause = "a worker always dropped the same neighbour"
                node.warn(f"{problem}, as {cause}", action='set "backup: 0" or "staleness", or add compute.jitter')
            return weighted_mean([x, *(message.vector for message in ready)])
        min_version = step - self.hyper.staleness
        for peer in neighbours:
            while self.latest_models[peer].version < min_version:
                self.latest_models[peer] = await node.recv("model", peer)
            while (newer := node.poll("model", peer)) is not None:
                self.latest_models[peer] = newer
        messages = self.latest_models.values()
        weights = [message.version - min_version + 1 for message in messages]
        return weighted_mean([x, *(message.vector for message in messages)], [self.hyper.staleness + 1, *weights])

    def get_traits(self) -> Traits:
        return replace(
            PLAIN_SGD,
            scored_model="replicas",
            graph=self.hyper.graph_name,
            has_common_rounds=not self.hyper.skip,
            needs_lr_agreement=False,
        )
