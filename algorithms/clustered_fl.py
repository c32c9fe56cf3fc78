"""Clustered federated learning: one global model for each group of workers with similar data.

A reconstruction of CFL-MGD (clustered federated learning with momentum gradient descent) from its abstract, using the
cluster assignment of IFCA (Ghosh, Chung, Yin, Ramchandran 2020, arXiv:2006.04088).

    server:    send x_1, ..., x_k
    worker i:  j = the model with the least loss on one mini-batch;  w_i = x_j after E local steps;  send (j, w_i)
    server:    x_j = the weighted mean of the w_i that chose j

The first round has one model. Its k most dissimilar local models, chosen by farthest-first traversal, become x_1, ...,
x_k. A round sends k models down and one up, and the choice of j takes k step times. Momentum is the workload's in local
steps, and that of `server_optimiser` across rounds. Client sampling and rejoining workers are extensions.

Each worker submits the model of its cluster for evaluation. The metric `personal` scores it on that worker's
distribution, and adds the rows of the `by_worker` table in which `node` equals `worker`. The note `cluster` records j.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import count
from typing import Annotated

import numpy as np
from annotated_types import Ge, Gt, Le

from testbed.api import (
    PLAIN_SGD,
    Algorithm,
    EpochOptions,
    FederatedClient,
    FederatedServer,
    Node,
    Range,
    RunSettings,
    SelectionOptions,
    ServerOptimiser,
    ServerOptimiserOptions,
    Traits,
    Vector,
    select_clients,
    weighted_mean,
)


@dataclass(frozen=True)
class Hyper(ServerOptimiserOptions, SelectionOptions, EpochOptions):
    """Hyperparameters of clustered federated learning."""

    clusters: Annotated[int, Ge(1), Le(64)] = 2
    """k: number of global models."""
    local_steps: Annotated[int, Ge(1), Le(1_000_000)] = 10
    """E: local steps per round."""
    fraction: Annotated[float, Gt(0), Le(1)] = 1.0
    """Fraction of workers sampled per round."""

    def iter_warnings(self, run: RunSettings) -> Iterator[str]:
        yield from super().iter_warnings(run)
        if self.clusters > run.num_workers:
            yield f"clusters is {self.clusters}, so at least {self.clusters - run.num_workers} will have no worker"
        if self.clusters > 1 and not run.is_iid and "personal" not in run.metrics:
            action = 'use a target such as "{personal: 90%}", and then see by_worker where node equals worker'
            yield f"scores use the whole test set; for the accuracy on each worker's own data, {action}"


class ClusteredFL(Algorithm[Hyper]):
    """FedAvg with several global models, of which each worker trains the one that fits its data best."""

    Hyper = Hyper
    roles = ("server",)
    resumable = False  # the server has several models
    reference = "After CFL-MGD, and Ghosh et al., An Efficient Framework for Clustered FL, 2020, arXiv:2006.04088"
    family = "local steps"
    status = "reconstructed"
    published = ("clusters", "local_steps")
    fault_tolerance = "quorum"
    search_space = {"local_steps": Range(2, 200)}

    async def server(self, node: Node) -> None:
        models, server = [node.initial_model()], FederatedServer(node, self.hyper)
        optimisers = [ServerOptimiser(self.hyper) for _ in range(self.hyper.clusters)]
        for version in count():
            clients = select_clients(node, self.hyper)
            await server.broadcast(clients, "models", np.concatenate(models), version=version)
            updates = await server.gather("trained", clients, version=version)
            if len(models) < self.hyper.clusters:  # repeats only if a round has fewer than k updates
                models = self.seed(models if version else [], [update.vector for update in updates])
                continue
            for j, optimiser in enumerate(optimisers):
                if members := [update for update in updates if update.meta["cluster"] == j]:
                    weights = [member.meta["samples"] for member in members]
                    models[j] = optimiser.step(models[j], weighted_mean([member.vector for member in members], weights))

    def seed(self, models: Sequence[Vector], candidates: list[Vector]) -> list[Vector]:
        """Extend `models` to at most k, each time by the candidate that is farthest from its nearest model."""
        seeds = list(models) or [candidates.pop(0)]
        while candidates and len(seeds) < self.hyper.clusters:
            distances = [min(np.square(candidate - seed).sum() for seed in seeds) for candidate in candidates]
            seeds.append(candidates.pop(int(np.argmax(distances))))
        return seeds

    async def worker(self, node: Node) -> None:
        client, size = FederatedClient(node, self.hyper), len(node.initial_model())
        while True:
            message = await client.recv("models")
            models, j = message.vector.reshape(-1, size), 0
            if len(models) > 1:
                j = int(np.argmin([(await node.gradient(x, again=i > 0)).loss for i, x in enumerate(models)]))
            if message.version:
                node.log("cluster", j)
                node.snapshot(models[j], message.version)
            local_model = await node.train(models[j], self.hyper.local_steps)
            weight = node.get_weight(node.name, default=node.num_samples)
            await client.send("trained", local_model, meta={"cluster": j, "samples": weight})

    def get_traits(self) -> Traits:
        return replace(
            PLAIN_SGD,
            resets_optimiser=True,
            weighting="samples",
            follows_weighting=True,
            scored_model="replicas",
            needs_lr_agreement=False,
        )
