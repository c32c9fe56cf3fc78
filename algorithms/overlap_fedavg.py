"""Overlap-FedAvg: federated averaging with overlapped communication and staleness compensation.

Zhou, Ye, Lv: "Communication-Efficient Federated Learning with Compensated Overlap-FedAvg", IEEE Transactions on
Parallel and Distributed Systems, 2021 (arXiv:2012.06706), and its reference code.

    worker i:  w_i = W_{t-1} after E local steps;  send w_i in the background;  receive W_t
    server:    G = sum_i p_i (W_{t-1} - w_i),  where p_i is worker i's fraction of all samples
               G' = G + l (W_t - W_{t-1}) * sum_i p_i (W_{t-1} - w_i)^2,  element-wise
               m = u (m + G' - G) + G';  W_{t+1} = W_t - m

G' estimates the pseudo-gradient at W_t, approximating the Hessian by squared updates. The reference code squares the
updates twice, which nearly removes the correction, and lets fast workers take more steps. Here every worker takes E
steps. With l = u = 0, this algorithm matches `nbsync` except for NBSync's adaptive step counts.
"""

from dataclasses import dataclass, replace
from itertools import count
from typing import Annotated

import numpy as np
from annotated_types import Ge, Le, Lt

from testbed.api import (
    PLAIN_SGD,
    Algorithm,
    EpochOptions,
    Node,
    Range,
    RoundOptions,
    Rounds,
    Traits,
    recv_latest,
    weighted_mean,
)


@dataclass(frozen=True)
class Hyper(RoundOptions, EpochOptions):
    """Hyperparameters of Overlap-FedAvg."""

    workers_share_rounds = True  # although they overlap
    local_steps: Annotated[int, Ge(1), Le(1_000_000)] = 10
    """E: local steps per round."""
    compensation: Annotated[float, Ge(0)] = 0.04
    """l: weight of the staleness compensation."""
    momentum: Annotated[float, Ge(0), Lt(1)] = 0.0
    """u: server momentum; the authors' 0.9 diverges if E steps cover over 10% of the distance to an optimum."""


class OverlapFedAvg(Algorithm[Hyper]):
    """FedAvg with overlapped communication and staleness compensation."""

    Hyper = Hyper
    roles = ("server",)
    reference = "Zhou et al., Compensated Overlap-FedAvg, 2021, arXiv:2012.06706"
    family = "local steps"
    status = "reconstructed"
    published = ("local_steps", "compensation", "momentum")
    search_space = {"local_steps": Range(2, 200), "compensation": (0.0, 0.04, 0.2)}
    fault_tolerance = "quorum"

    async def server(self, node: Node) -> None:
        weight, u = np.float32(self.hyper.compensation), np.float32(self.hyper.momentum)
        prev_model = model = node.initial_model()
        velocity, rounds = np.zeros_like(model), Rounds(node, self.hyper)
        rounds.offer(node.workers, "model", model, version=0)
        for version in count(1):
            updates = await rounds.gather("trained", node.workers, version=version)
            sizes = [message.meta["samples"] for message in updates]
            deltas = [prev_model - message.vector for message in updates]
            pseudo_grad = weighted_mean(deltas, sizes)  # G
            correction = weight * (model - prev_model) * weighted_mean([delta**2 for delta in deltas], sizes)  # G' - G
            velocity = u * (velocity + correction) + pseudo_grad + correction
            average = weighted_mean([message.vector for message in updates], sizes)  # used only for scoring
            prev_model, model = model, model - velocity
            node.snapshot(model, version, average=average)
            await rounds.broadcast(node.workers, "model", model, version=version)

    async def worker(self, node: Node) -> None:
        model, received, version = node.initial_model(), -2 if node.restarted else 0, 1
        while True:
            if received < version - 2:  # the first two rounds both begin with the same model
                message = await recv_latest(node, "model", node.server)
                model, received, version = message.vector, message.version, max(version, message.version + 1)
            local_model = await node.train(model, self.hyper.local_steps)
            meta = {"samples": node.get_weight(node.name, default=node.num_samples)}
            node.spawn(node.send(node.server, "trained", local_model, version=version, meta=meta))
            version += 1

    def get_traits(self) -> Traits:
        return replace(
            PLAIN_SGD,
            resets_optimiser=True,
            weighting="samples",
            follows_weighting=True,
            has_stale_updates=True,
            supplies_average=True,
            needs_lr_agreement=False,
        )
