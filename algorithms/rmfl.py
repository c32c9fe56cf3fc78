"""RMFL: federated averaging in which momentum is shared, and a round's earliest gradients count most.

Xiao, Wang: "Rethinking the initialization of Momentum in Federated Learning with Heterogeneous Data", 2024
(arXiv:2411.19798). Reconstructed from the abstract; the paper's scaling of r, and whether M stays in r, are unknown.

    worker i:  y = x;  v = M;  r = b^K M
               for k = 0, ..., K - 1:  g = g_i(y);  v = b v + g;  y = y - eta v;  r = r + b^k g
               send (y, r)
    server:    x = mean of all y;  M = mean of all r;  send (x, M)

The reversed momentum r gives most weight to the gradients at the start of a round, which client drift has biased least.
`reverse: false` sends v instead, which is ordinary momentum averaging. For K = 1 both are SSGD with momentum.

Sending the momentum doubles the traffic of `fedavg`. The workload's optimiser contributes only weight decay. Client
sampling, the shared options and rejoining workers are extensions; aggregation and attacks act on (y, r) as one vector.
"""

from dataclasses import dataclass, replace
from itertools import count
from typing import Annotated

import numpy as np
from annotated_types import Ge, Gt, Le, Lt

from testbed.api import (
    PLAIN_SGD,
    AggregationOptions,
    Algorithm,
    AttackOptions,
    EncryptionOptions,
    EpochOptions,
    FederatedClient,
    FederatedServer,
    Node,
    Range,
    SelectionOptions,
    Traits,
    UpdateRuleOptions,
    select_clients,
)


@dataclass(frozen=True)
class Hyper(EncryptionOptions, AttackOptions, AggregationOptions, SelectionOptions, UpdateRuleOptions, EpochOptions):
    """Hyperparameters of RMFL."""

    local_steps: Annotated[int, Ge(1), Le(1_000_000)] = 10
    """K: local steps per round."""
    beta: Annotated[float, Ge(0), Lt(1)] = 0.9
    """b: momentum factor."""
    reverse: bool = True
    """Whether the shared momentum weights a round's first gradients most, rather than its last."""
    fraction: Annotated[float, Gt(0), Le(1)] = 1.0
    """Fraction of workers sampled per round."""


class RMFL(Algorithm[Hyper]):
    """FedAvg with shared momentum that favours the first gradients of a round."""

    Hyper = Hyper
    roles = ("server",)
    reference = "Xiao and Wang, Rethinking the initialization of Momentum in Federated Learning, 2024, arXiv:2411.19798"
    family = "local steps"
    status = "reconstructed"
    published = ("local_steps", "beta")
    fault_tolerance = "quorum"
    search_space = {"local_steps": Range(2, 200), "beta": (0.5, 0.9)}

    async def server(self, node: Node) -> None:
        x, server = node.initial_model(), FederatedServer(node, self.hyper)
        state = np.append(x, np.zeros_like(x))  # concatenation of x and M
        for version in count():
            clients = select_clients(node, self.hyper)
            await server.broadcast(clients, "model", state, version=version)
            updates = await server.gather("trained", clients, version=version)
            state = server.aggregate(updates, weight="samples")
            node.snapshot(state[: len(x)], version + 1)

    async def worker(self, node: Node) -> None:
        client, steps, b = FederatedClient(node, self.hyper), self.hyper.local_steps, np.float32(self.hyper.beta)
        while True:
            state = (await client.recv("model")).vector
            y, v = np.split(state, 2)
            r = b**steps * v
            for k in range(steps):
                g = (await node.gradient(y)).vector
                v, r = b * v + g, r + b**k * g
                y = node.optimiser().decay_factor(node.lr, gradient=g) * y - np.float32(node.lr) * v
            reply = np.append(y, r if self.hyper.reverse else v)
            await client.send("trained", reply, origin=state, meta={"samples": node.num_samples})

    def get_traits(self) -> Traits:
        uses_weights = FederatedServer.uses_weights(self.hyper)
        return replace(
            PLAIN_SGD,
            weighting="samples" if uses_weights else "equal",
            follows_weighting=uses_weights,
            rounds="periodic",
            needs_lr_agreement=False,
        )
