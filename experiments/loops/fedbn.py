"""FedBN: FedAvg in which each worker keeps its batch normalisation layers.

Li, Jiang, Zhang, Kamp, Dou: "FedBN: Federated Learning on Non-IID Features via Local Batch Normalization", ICLR 2021
(arXiv:2102.07623), algorithm 1.

    worker k:  w_k after E local steps
    server:    for each layer l that is no BatchNorm:  w_k^(l) = (1 / K) sum_j w_j^(l)

There is no global model, so each worker submits its own. The paper's score is the metric `personal`.
"""

from dataclasses import dataclass, replace
from itertools import count
from typing import Annotated

from annotated_types import Ge
from torch import nn

from testbed.api import PLAIN_SGD, Algorithm, Node, Traits, weighted_mean

BATCH_NORMS = (nn.BatchNorm1d, nn.BatchNorm2d, nn.BatchNorm3d)


@dataclass(frozen=True)
class Hyper:
    """Hyperparameters of FedBN."""

    local_steps: Annotated[int, Ge(1)] = 10
    """E: local steps per round."""


class FedBN(Algorithm[Hyper]):
    """Federated averaging with local batch normalisation."""

    Hyper = Hyper
    roles = ("server",)
    uses_torch = True
    reference = "Li et al., FedBN, 2021, arXiv:2102.07623"

    async def server(self, node: Node) -> None:
        weights = [node.get_weight(worker) for worker in node.workers]
        for version in count():
            messages = await node.gather("trained", node.workers, version=version)
            mean = weighted_mean([message.tensors for message in messages], weights)
            await node.broadcast(node.workers, "mean", mean, version=version)

    async def worker(self, node: Node) -> None:
        net = node.build_model()
        local_layers = {name for name, layer in net.named_modules() if isinstance(layer, BATCH_NORMS)}
        for version in count():
            optimiser = node.build_optimiser(net)
            async for batch in node.batches(self.hyper.local_steps):
                optimiser.zero_grad()
                node.loss(net, batch).backward()
                optimiser.step()
            state = node.get_trained_state(net)
            shared = {name: value for name, value in state.items() if name.rpartition(".")[0] not in local_layers}
            await node.send(node.server, "trained", shared, version=version)
            message = await node.recv("mean", version=version)
            net.load_state_dict(message.tensors, strict=False)
            node.snapshot(net, version + 1)

    def get_traits(self) -> Traits:
        return replace(PLAIN_SGD, follows_weighting=True, scored_model="replicas", resets_optimiser=True)
