"""Hop: gossip in which nobody waits for a slow neighbour at once, and nobody gets far ahead of one.

Luo, Lin, Zhuo, Qian: "Hop: Heterogeneity-Aware Decentralized Training", ASPLOS 2019 (arXiv:1902.01064).

    worker i, step k:  take a token from each neighbour, who gives one for each step that it begins, and G in advance;
                       so k is at most G steps ahead of theirs
                       send x;  g = gradient at x
                       x = the mean of x and the neighbours' models of step k, without the last b - e g

With b = 0 and as many neighbours for everybody, that is `dpsgd`. The b that a worker does not wait for are its backup
workers; a model that is there counts all the same.

`staleness: s` is the other way not to wait: the newest model of each neighbour, if that is of step k - s or later, with
a weight that is 1 for step k - s and grows by 1 with each step.

`skip: n` lets a slow worker leave out up to n steps. If all neighbours are two steps ahead or more, it averages with
their models of the step before the one that it goes on with.

There is no public code. When a worker skips, how far, and the weights are reconstructed.
"""

from dataclasses import dataclass
from typing import Annotated

from annotated_types import Ge, Le

from testbed.api import Algorithm, GraphKind, Message, Node, Vector, graph_of, weighted_mean


@dataclass(frozen=True)
class Hyper:
    """Hyper-parameters of Hop."""

    max_gap: Annotated[int, Ge(1), Le(1_000_000)] = 5
    """G: steps that a worker may be ahead of a neighbour."""
    backup: Annotated[int, Ge(0), Le(10_000)] = 1
    """b: neighbours that are not waited for; at least one always is."""
    staleness: Annotated[int, Ge(0), Le(1_000_000)] | None = None
    """s: how old a neighbour's model may be, instead of backup workers."""
    skip: Annotated[int, Ge(0), Le(1_000_000)] = 0
    """n: steps that a worker may leave out at a time."""
    graph: GraphKind = "exponential"
    """Who is a neighbour, as for `dpsgd`; on a ring, one backup worker would be half of them."""


class Hop(Algorithm[Hyper]):
    """An average with the neighbours that are in time, and tokens that keep all together."""

    Hyper = Hyper
    reference = "Luo et al., Hop: Heterogeneity-Aware Decentralized Training, 2019, arXiv:1902.01064"
    family = "gossip"
    status = "reconstructed"

    async def worker(self, node: Node) -> None:
        neighbours = graph_of(self.hyper.graph, node.sites)[node.name]
        x, optimiser, step = node.initial_model(), node.optimiser(), 0
        self.begun = dict.fromkeys(neighbours, 0)  # the last step of each neighbour whose token is here
        self.newest = {peer: Message(peer, "model", 0, x, {}) for peer in neighbours}
        while True:
            step += 1
            await self.take_tokens(node, step)
            behind = min(self.begun.values(), default=0) - step
            if self.hyper.skip and behind > 1:
                step += min(behind, self.hyper.skip)
                x = await self.average(node, x, step - 1)
            node.spawn(node.broadcast(neighbours, "token", version=step))
            node.spawn(node.broadcast(neighbours, "model", x, version=step))
            gradient = await node.gradient(x)
            x = await self.average(node, x, step)
            optimiser.step(x, gradient.vector, node.lr)
            node.snapshot(x, step)

    async def take_tokens(self, node: Node, step: int) -> None:
        """Wait until a step is no further ahead of any neighbour than it may be."""
        for peer in self.begun:
            while self.begun[peer] < step - self.hyper.max_gap:
                self.begun[peer] = (await node.recv("token", peer)).version
            while (token := node.poll("token", peer)) is not None:
                self.begun[peer] = token.version

    async def average(self, node: Node, x: Vector, step: int) -> Vector:
        """Return the mean of a model and the neighbours' models of a step, or of about that step."""
        neighbours = list(self.newest)
        if self.hyper.staleness is None:
            quorum = max(len(neighbours) - self.hyper.backup, 1)
            came = await node.gather_some("model", neighbours, quorum=quorum, version=step) if neighbours else []
            return weighted_mean([x, *(message.vector for message in came)])
        oldest = step - self.hyper.staleness
        for peer in neighbours:
            while self.newest[peer].version < oldest:
                self.newest[peer] = await node.recv("model", peer)
            while (newer := node.poll("model", peer)) is not None:
                self.newest[peer] = newer
        held = self.newest.values()
        weights = [message.version - oldest + 1 for message in held]
        return weighted_mean([x, *(message.vector for message in held)], [self.hyper.staleness + 1, *weights])
