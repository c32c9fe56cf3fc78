"""Federated averaging.

McMahan, Moore, Ramage, Hampson, Aguera y Arcas: "Communication-Efficient Learning of Deep Networks
from Decentralized Data", AISTATS 2017 (arXiv:1602.05629), algorithm 1.

    server:    S_t = a random set of max(C * N, 1) workers;  send W_t to them
               W_{t+1} = sum over k in S_t of (n_k / n_S) * w_k
               n_S = sum over k in S_t of n_k
    worker k:  w_k = W_t after E local SGD steps;  send w_k

E counts steps rather than the paper's epochs, as in all built-in algorithms. Local momentum is reset in every round.

`timeout`, `quorum` and rejoining workers are extensions; S_t is then the set of workers whose updates arrive in time.
"""

from dataclasses import dataclass
from itertools import count
from typing import Annotated

from annotated_types import Ge, Gt, Le

from testbed.api import Algorithm, Node, Range, RoundOptions, Rounds, recv_latest, weighted_mean


@dataclass(frozen=True)
class Hyper(RoundOptions):
    """Hyperparameters of FedAvg."""

    local_steps: Annotated[int, Ge(0), Le(1_000_000)] = 10
    """E: local steps per round."""
    fraction: Annotated[float, Gt(0), Le(1)] = 1.0
    """C: fraction of workers sampled per round; 1 is typical of cross-silo training."""


class FedAvg(Algorithm[Hyper]):
    """Federated averaging: local SGD with synchronous model averaging."""

    Hyper = Hyper
    roles = ("server",)
    reference = "McMahan et al., Communication-Efficient Learning of Deep Networks, 2017, arXiv:1602.05629"
    family = "local steps"
    status = "faithful"
    search_space = {"local_steps": Range(2, 200)}
    fault_tolerance = "quorum"

    async def server(self, node: Node) -> None:
        model, self.rounds = node.initial_model(), Rounds(node, self.hyper)
        for version in count():
            clients = self.choose(node)
            await self.rounds.broadcast(clients, "model", model, version=version)
            updates = await self.rounds.gather("trained", clients, version=version)
            weights = [message.meta["samples"] for message in updates]
            model = weighted_mean([message.vector for message in updates], weights)  # W_{t+1} = sum_k (n_k / n_S) w_k
            node.snapshot(model, version + 1)

    def choose(self, node: Node) -> list[str]:
        """Sample the participating workers S_t and return them in rank order."""
        num_clients = max(int(self.hyper.fraction * len(node.workers) + 1e-9), 1)  # 0.29 * 100 is 28.999...
        return self.rounds.sample(num_clients)

    async def worker(self, node: Node) -> None:
        while True:
            message = await recv_latest(node, "model", node.server)
            local_model = await node.train(message.vector, self.hyper.local_steps)
            meta = {"samples": node.num_samples}
            await node.send(node.server, "trained", local_model, version=message.version, meta=meta)
