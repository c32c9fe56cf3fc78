"""Overlap-FedAvg: a round's models travel while workers train the next one, and the server makes up for the delay.

Zhou, Ye, Lv: "Communication-Efficient Federated Learning with Compensated Overlap-FedAvg", IEEE Transactions on
Parallel and Distributed Systems, 2021 (arXiv:2012.06706), and its public code.

    worker i:  w_i = W_{t-1} after E local steps;  send w_i;  go on with W_t, and wait only if that is not there yet
    server:    G = sum_i p_i (W_{t-1} - w_i),  where p_i is worker i's share of all samples
               G' = G + l (W_t - W_{t-1}) * sum_i p_i (W_{t-1} - w_i)^2,  number by number
               m = u (m + G' - G) + G';  W_{t+1} = W_t - m

G' estimates what the change would have been from W_t, with squares in place of the curvature. The code squares them
again, which leaves hardly anything of the correction, and lets fast workers take more steps; here all take E. `nbsync`
does that, and is otherwise this algorithm with l = u = 0.
"""

from dataclasses import dataclass
from itertools import count
from typing import Annotated

import numpy as np
from annotated_types import Ge, Le, Lt

from testbed.api import Algorithm, Node, weighted_mean


@dataclass(frozen=True)
class Hyper:
    """Hyper-parameters of Overlap-FedAvg."""

    local_steps: Annotated[int, Ge(1), Le(1_000_000)] = 10
    """E: local steps in a round."""
    compensation: Annotated[float, Ge(0)] = 0.04
    """l: how much is made up for the delay."""
    momentum: Annotated[float, Ge(0), Lt(1)] = 0.0
    """u: momentum; the authors' code has 0.9, and diverges if E steps go more than a tenth of the way to an optimum."""


class OverlapFedAvg(Algorithm[Hyper]):
    """Federated averaging with changes that are one round late."""

    Hyper = Hyper
    roles = ("server",)
    reference = "Zhou et al., Compensated Overlap-FedAvg, 2021, arXiv:2012.06706"
    family = "local steps"
    status = "reconstructed"

    async def server(self, node: Node) -> None:
        weight, u = np.float32(self.hyper.compensation), np.float32(self.hyper.momentum)
        before = model = node.initial_model()
        velocity = np.zeros_like(model)
        for version in count(1):
            trained = await node.gather("trained", node.workers, version=version)
            samples = [message.meta["samples"] for message in trained]
            changes = [before - message.vector for message in trained]
            late = weighted_mean(changes, samples)  # G
            correction = weight * (model - before) * weighted_mean([each**2 for each in changes], samples)  # G' - G
            velocity = u * (velocity + correction) + late + correction
            before, model = model, model - velocity
            node.snapshot(model, version)
            await node.broadcast(node.workers, "model", model, version=version)

    async def worker(self, node: Node) -> None:
        model = node.initial_model()
        for version in count(1):
            trained = await node.train(model, self.hyper.local_steps)
            node.spawn(node.send(node.server, "trained", trained, version=version, meta={"samples": node.samples}))
            if version > 1:  # the first two rounds both begin with the initial model
                model = (await node.recv("model", node.server)).vector
