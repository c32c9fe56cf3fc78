"""StartingPoint: federated averaging as a PyTorch loop. Replace this with a summary of your algorithm.

Cite the paper, and write the equations that the code implements:

    worker k:  w_k = W_t after E local steps
    server:    W_{t+1} = sum_k (n_k / n) w_k
"""

from dataclasses import dataclass, replace
from itertools import count
from typing import Annotated

from annotated_types import Ge

from testbed.api import PLAIN_SGD, Algorithm, Node, RoundOptions, Rounds, Traits, recv_latest, weighted_mean


@dataclass(frozen=True)
class Hyper(RoundOptions):
    """Hyperparameters. Give each a type with bounds, a default and a docstring."""

    local_steps: Annotated[int, Ge(0)] = 10
    """E: local steps per round."""


class StartingPoint(Algorithm[Hyper]):
    """One-line summary, shown by `testbed algorithms`."""

    Hyper = Hyper
    roles = ("server",)
    uses_torch = True
    fault_tolerance = "quorum"

    async def server(self, node: Node) -> None:
        state = node.get_trained_state(node.build_model())  # the state_dict, without what is frozen
        rounds = Rounds(node, self.hyper)  # sends and gathers, also if workers crash and restart
        for version in count():
            await rounds.broadcast(node.workers, "model", state, version=version)
            messages = await rounds.gather("trained", node.workers, version=version)
            weights = [node.get_weight(message.sender, node.count_samples(message.sender)) for message in messages]
            state = weighted_mean([message.tensors for message in messages], weights)
            node.snapshot(state, version + 1)  # submit W_{t+1} for evaluation

    async def worker(self, node: Node) -> None:
        net = node.build_model()
        while True:
            message = await recv_latest(node, "model", node.server)
            net.load_state_dict(message.tensors, strict=False)
            optimiser = node.build_optimiser(net)  # a new one in each round, without momentum
            async for batch in node.batches(self.hyper.local_steps):
                optimiser.zero_grad()
                loss = node.loss(net, batch)
                loss.backward()
                optimiser.step()
            await node.send(node.server, "trained", node.get_trained_state(net), version=message.version)

    def get_traits(self) -> Traits:
        """Declare what decides whether a comparison is fair. Keep it true as you change the algorithm."""
        return replace(PLAIN_SGD, weighting="samples", follows_weighting=True, resets_optimiser=True)
