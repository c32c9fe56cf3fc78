"""DivShare: asynchronous decentralised learning with model fragmentation.

Biswas, Kermarrec, Marouani, Pires, Sharma, de Vos: "Boosting Asynchronous Decentralized Learning with Model
Fragmentation", The Web Conference 2025 (arXiv:2410.12918).

    setup:     partition the parameters into F random fragments, identically on all workers
    worker i:  x_i = x_i after H local steps
               clear the send queue;  enqueue each fragment for J random peers, in random order
               average each fragment of x_i with the latest copy received from each peer

Sending overlaps with training, so no worker blocks. A communication straggler contributes some fresh fragments in
every round instead of a complete but stale model. The paper uses J = 6 for 60 workers; the defaults of F and H are
illustrative.

Failure handling is an extension: recipients are drawn from the live peers, and a restarted worker begins with a peer's
model.
"""

from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import count
from typing import Annotated

import numpy as np
import numpy.typing as npt
from annotated_types import Ge, Le

from testbed.api import PLAIN_SGD, Algorithm, EpochOptions, Node, PeerLostError, Range, Task, Traits, Vector


@dataclass(frozen=True)
class Hyper(EpochOptions):
    """Hyperparameters of DivShare."""

    workers_share_rounds = False
    local_steps: Annotated[int, Ge(1), Le(1_000_000)] = 10
    """H: local steps per round."""
    fragments: Annotated[int, Ge(1), Le(1024)] = 10
    """F: number of model fragments."""
    receivers: Annotated[int, Ge(1), Le(10_000)] = 6
    """J: number of recipients per fragment, capped at the number of peers."""


class DivShare(Algorithm[Hyper]):
    """Asynchronous gossip of model fragments, overlapped with local steps."""

    Hyper = Hyper
    reference = "Biswas et al., Boosting Asynchronous Decentralized Learning, 2025, arXiv:2410.12918"
    family = "gossip"
    status = "faithful"
    published = ("local_steps", "fragments", "receivers")
    fixed_graph = "complete"
    search_space = {"local_steps": Range(2, 200), "receivers": Range(1, 8)}
    fault_tolerance = "full"

    async def worker(self, node: Node) -> None:
        model: Vector = await node.join(lambda: model)
        permutation = np.random.default_rng(0).permutation(len(model))  # identical on all workers
        fragments = np.array_split(permutation, self.hyper.fragments)
        send_task: Task[None] | None = None
        for version in count(1):
            model = await node.train(model, self.hyper.local_steps, reset=False)
            if send_task is not None:
                send_task.cancel()
            send_task = node.spawn(self.send(node, model.copy(), fragments, version))
            total, counts = model, np.ones_like(model)
            for index, fragment in enumerate(fragments):
                latest: dict[str, Vector] = {}
                while (message := node.poll(f"fragment {index}")) is not None:
                    latest[message.sender] = message.vector
                for values in latest.values():
                    total[fragment] += values
                    counts[fragment] += 1
            model = total / counts
            node.snapshot(model, version)

    async def send(self, node: Node, model: Vector, fragments: list[npt.NDArray[np.int64]], version: int) -> None:
        """Send each fragment to J random peers, sequentially and in random order."""
        fanout = min(self.hyper.receivers, len(live_peers := node.live_peers))
        recipients = [node.rng.choice(live_peers, fanout, replace=False) for _ in fragments]
        queue = [(index, str(peer)) for index, peers in enumerate(recipients) for peer in peers]
        for position in node.rng.permutation(len(queue)):
            index, peer = queue[position]
            with suppress(PeerLostError):
                await node.send(peer, f"fragment {index}", model[fragments[index]], version=version)

    def get_traits(self) -> Traits:
        return replace(
            PLAIN_SGD,
            scored_model="replicas",
            graph=self.fixed_graph,
            has_common_rounds=False,
            needs_lr_agreement=False,
        )
