"""FedProx: federated averaging with a proximal term and partial work on stragglers.

Li, Sahu, Zaheer, Sanjabi, Talwalkar, Smith: "Federated Optimization in Heterogeneous Networks", MLSys 2020
(arXiv:1812.06127).

    worker i:  w = x;  H_i times:  w = w - lr * (g(w) + rho * (w - x));  send w
    server:    x = sum_i p_i w_i,  where p_i is worker i's fraction of all samples

The paper allows stragglers to stop early. Here H_i = H * speed_i / max_j speed_j, measured in the previous round.

Unequal step counts bias x towards the data of fast workers (objective inconsistency). `normalise: true` corrects this
with the normalised averaging of FedNova (Wang, Liu, Liang, Joshi, Poor 2020, arXiv:2007.07481):

    server:    x = x + a * sum_i p_i (w_i - x) / a_i,  a = sum_i p_i a_i
               a_i = sum of the coefficients of the local gradients in x - w_i

Without momentum and rho, a_i is lr times the number of steps. The remaining options are those of `fedavg`.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from itertools import count
from typing import Annotated

import numpy as np
from annotated_types import Ge, Gt, Le

from testbed.api import (
    PLAIN_SGD,
    AggregationOptions,
    Algorithm,
    EpochOptions,
    FederatedClient,
    FederatedOptions,
    FederatedServer,
    Message,
    Node,
    Range,
    RunSettings,
    ServerOptimiser,
    ServerOptimiserOptions,
    Traits,
    Vector,
    select_clients,
)


@dataclass(frozen=True)
class Hyper(ServerOptimiserOptions, FederatedOptions, EpochOptions):
    """Hyperparameters of FedProx."""

    local_steps: Annotated[int, Ge(1), Le(1_000_000)] = 10
    """H: local steps of the fastest worker in a round."""
    proximal: Annotated[float, Ge(0)] = 0.1
    """rho: weight of the proximal term."""
    partial: bool = True
    """Whether slow workers take fewer steps."""
    normalise: bool = False
    """Whether to normalise updates by their effective number of steps (FedNova)."""
    fraction: Annotated[float, Gt(0), Le(1)] = 1.0
    """Fraction of workers sampled per round."""

    def __post_init__(self) -> None:
        super().__post_init__()
        if self.normalise and self.dp_server_noise:
            raise ValueError("normalise rescales the clipped updates, so dp_server_noise cannot hide them; remove one")

    def check(self, run: RunSettings) -> None:
        super().check(run)
        if self.normalise and run.has_torch_optimiser:
            raise ValueError("normalise needs the step length of a built-in optimiser; remove it, or use sgd or adam")

    def iter_warnings(self, run: RunSettings) -> Iterator[str]:
        yield from super().iter_warnings(run)
        if self.normalise and run.optimiser == "adaptive_momentum":
            yield "normalise assumes a constant momentum, so it misjudges the steps of adaptive_momentum"


class FedProx(Algorithm[Hyper]):
    """FedAvg with a proximal term and fewer local steps on stragglers."""

    Hyper = Hyper
    roles = ("server",)
    reference = "Li et al., Federated Optimization in Heterogeneous Networks, 2020, arXiv:1812.06127"
    family = "local steps"
    status = "faithful"
    published = ("local_steps", "proximal", "partial", "fraction")
    search_space = {"local_steps": Range(2, 200), "proximal": Range(0.001, 1.0)}
    fault_tolerance = "quorum"

    async def server(self, node: Node) -> None:
        model = node.initial_model()
        steps = max_steps = [self.hyper.count_steps(node, worker) for worker in node.workers]  # H
        server, optimiser, speeds = FederatedServer(node, self.hyper), ServerOptimiser(self.hyper), dict[str, float]()
        for version in count():
            clients = select_clients(node, self.hyper)
            await server.broadcast(clients, "model", model, version=version, meta={"steps": steps})
            updates = await server.gather("trained", clients, version=version)
            mean = server.aggregate(updates) if self.hyper.dp_server_noise else self.mean(model, updates)
            model = optimiser.step(model, mean)
            node.snapshot(model, version + 1)
            if self.hyper.partial:
                speeds |= {message.sender: message.meta["speed"] for message in updates}
                fastest = max(speeds.values())
                limits = zip(node.workers, max_steps, strict=True)
                steps = [max(1, round(limit * speeds.get(worker, fastest) / fastest)) for worker, limit in limits]

    def mean(self, model: Vector, updates: list[Message]) -> Vector:
        """Aggregate the local models into the next global model."""
        aggregate = AggregationOptions.of(self.hyper).aggregate
        weights = [message.meta["samples"] for message in updates]
        if not self.hyper.normalise:
            return aggregate([message.vector for message in updates], weights)
        norms = [message.meta["way"] for message in updates]
        deltas = [(message.vector - model) / np.float32(norm) for message, norm in zip(updates, norms, strict=True)]
        effective_steps = float(np.average(norms, weights=weights))
        return model + effective_steps * aggregate(deltas, weights)

    async def worker(self, node: Node) -> None:
        client, rho = FederatedClient(node, self.hyper), np.float32(self.hyper.proximal)
        while True:
            message = await client.recv("model")
            start, steps = node.now(), message.meta["steps"][node.rank]
            model, optimiser = message.vector.copy(), node.optimiser()
            probe, probe_optimiser = np.zeros(1, np.float32), node.optimiser()  # measures a_i with unit gradients
            for _ in range(steps):
                gradient = await node.gradient(model)
                lr = node.lr
                optimiser.step(model, gradient.vector + rho * (model - message.vector), lr)
                if optimiser.accepts_parts:
                    probe_optimiser.step(probe, 1 + rho * probe, lr)
            node.log("steps", steps)
            weight = node.get_weight(node.name, default=node.num_samples)
            meta = {"samples": weight, "speed": steps / (node.now() - start), "way": float(-probe[0])}
            await client.send("trained", model, origin=message.vector, meta=meta)

    def get_traits(self) -> Traits:
        uses_weights = FederatedServer.uses_weights(self.hyper)
        return replace(
            PLAIN_SGD,
            resets_optimiser=True,
            weighting="samples" if uses_weights else "equal",
            follows_weighting=uses_weights,
            needs_lr_agreement=False,
        )
