"""DivShare: each fragment of a worker's model goes to a few others, in any order, for as long as there is time.

Biswas, Kermarrec, Marouani, Pires, Sharma, de Vos: "Boosting Asynchronous Decentralized Learning with Model
Fragmentation", The Web Conference 2025 (arXiv:2410.12918).

    the model's numbers are dealt out to F fragments at random, in the same way everywhere
    worker i:  x_i = x_i after H local steps
               drop what is still to be sent;  in random order, send each fragment to J random peers, and train on
               each number of x_i = the mean of it and of all that have arrived for it, the newest from each peer

So a worker behind a thin link contributes a part of its model in every round, instead of a whole one that is late, and
nobody waits. The paper's J is 6 among 60 workers; F and H are examples.
"""

from dataclasses import dataclass
from itertools import count
from typing import Annotated

import numpy as np
import numpy.typing as npt
from annotated_types import Ge, Le

from testbed.api import Activity, Algorithm, Node, Vector


@dataclass(frozen=True)
class Hyper:
    """Hyper-parameters of DivShare."""

    local_steps: Annotated[int, Ge(1), Le(1_000_000)] = 10
    """H: local steps in a round."""
    fragments: Annotated[int, Ge(1), Le(1024)] = 10
    """F: how many fragments the model has."""
    receivers: Annotated[int, Ge(1), Le(10_000)] = 6
    """J: how many peers get each fragment; at most all other workers."""


class DivShare(Algorithm[Hyper]):
    """Local steps, while fragments of the model travel to random peers."""

    Hyper = Hyper
    reference = (
        "Biswas et al., Boosting Asynchronous Decentralized Learning with Model Fragmentation, 2025, arXiv:2410.12918"
    )
    family = "gossip"
    status = "faithful"

    async def worker(self, node: Node) -> None:
        model = node.initial_model()
        dealt = np.random.default_rng(0).permutation(len(model))  # the same on all
        fragments = np.array_split(dealt, self.hyper.fragments)
        sending: Activity[None] | None = None
        for version in count(1):
            model = await node.train(model, self.hyper.local_steps, reset=False)
            if sending is not None:
                sending.cancel()
            sending = node.spawn(self.send(node, model.copy(), fragments, version))
            total, number = model, np.ones_like(model)
            for place, fragment in enumerate(fragments):
                newest: dict[str, Vector] = {}
                while (message := node.poll(f"fragment {place}")) is not None:
                    newest[message.sender] = message.vector
                for values in newest.values():
                    total[fragment] += values
                    number[fragment] += 1
            model = total / number
            node.snapshot(model, version)

    async def send(self, node: Node, model: Vector, fragments: list[npt.NDArray[np.int64]], version: int) -> None:
        """Send each fragment to a few random peers, one after the other."""
        receivers = min(self.hyper.receivers, len(node.peers))
        messages = [
            (place, str(peer))
            for place in range(len(fragments))
            for peer in node.rng.choice(node.peers, receivers, replace=False)
        ]
        for turn in node.rng.permutation(len(messages)):
            place, peer = messages[turn]
            await node.send(peer, f"fragment {place}", model[fragments[place]], version=version)
