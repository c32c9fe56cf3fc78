"""Synchronous SGD with a parameter server.

Chen, Pan, Monga, Bengio, Jozefowicz: "Revisiting Distributed Synchronous SGD", 2016
(arXiv:1604.00981).

    worker i:  pull W_v;  g_i = grad of the mean loss of its next mini-batch at W_v;  push g_i
    server:    wait for all N gradients of version v;  W_{v+1} = W_v - lr * (1/N) * sum_i g_i

Each round equals one single-process step on the union of the N mini-batches. The server clips the mean gradient and
applies the workload's weight decay and momentum.

`timeout: 0` with `quorum: K` averages the first K gradients, which makes the other workers the paper's backup workers.
Longer timeouts and rejoining workers are extensions.

The other options are off by default. `dp_clip`, `dp_noise`, `worker_momentum` and `attack` act on g_i, in that order,
and `aggregator` replaces the mean. A robust aggregator with `worker_momentum` is the distributed momentum of El Mhamdi,
Guerraoui and Rouault (2020, arXiv:2003.00010).
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from itertools import count
from typing import Annotated

from annotated_types import Gt, Le

from testbed.api import (
    PLAIN_SGD,
    Algorithm,
    FederatedClient,
    FederatedOptions,
    FederatedServer,
    Node,
    RunSettings,
    Traits,
    select_clients,
)


@dataclass(frozen=True)
class Hyper(FederatedOptions):
    """Hyperparameters of SSGD."""

    fraction: Annotated[float, Gt(0), Le(1)] = 1.0
    """Fraction of workers sampled per round."""

    def iter_warnings(self, run: RunSettings) -> Iterator[str]:
        yield from super().iter_warnings(run)
        if self.worker_momentum and (run.momentum or run.optimiser != "sgd"):
            yield "momentum is applied twice, by worker_momentum and by the workload's optimiser; use plain sgd"


class SSGD(Algorithm[Hyper]):
    """Synchronous SGD with a parameter server."""

    Hyper = Hyper
    roles = ("server",)
    reference = "Chen et al., Revisiting Distributed Synchronous SGD, 2016, arXiv:1604.00981"
    family = "synchronous"
    status = "faithful"
    published = ("quorum",)
    fault_tolerance = "quorum"

    def list_extensions(self) -> list[str]:
        extensions = super().list_extensions()
        if "timeout" in extensions and self.hyper.timeout == 0:  # the paper's backup workers
            extensions.remove("timeout")
        return extensions

    async def server(self, node: Node) -> None:
        model = node.initial_model()
        optimiser = node.optimiser()
        server = FederatedServer(node, self.hyper)
        for version in count():
            workers = select_clients(node, self.hyper)  # by default, all N
            await server.broadcast(workers, "model", model, version=version)
            updates = await server.gather("gradient", workers, version=version)
            gradient = server.aggregate(updates)  # (1/N) sum_i g_i
            optimiser.step(model, gradient, node.lr, raw=True)  # W_{v+1} = W_v - lr * gradient
            node.snapshot(model, version + 1)

    async def worker(self, node: Node) -> None:
        client = FederatedClient(node, self.hyper)
        while True:
            message = await client.recv("model")
            gradient = await node.gradient(message.vector, raw=True)  # g_i; the server clips and adds weight decay
            await client.send("gradient", gradient.vector)

    def get_traits(self) -> Traits:
        return replace(
            PLAIN_SGD,
            follows_weighting=FederatedServer.uses_weights(self.hyper),
            rounds="periodic",
            needs_lr_agreement=False,
        )
