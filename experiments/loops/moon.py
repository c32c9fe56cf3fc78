"""MOON: FedAvg with a contrastive loss between models.

Li, He, Song: "Model-Contrastive Federated Learning", CVPR 2021 (arXiv:2103.16257), algorithm 1.

    worker k:  z, z_glob, z_prev = the representations of a batch under w_k, W_t and its previous w_k
               l_con = -log softmax(cos(z, z_glob) / tau, cos(z, z_prev) / tau)[0]
               w_k = W_t after E steps on l_sup + mu * l_con
    server:    W_{t+1} = sum_k (n_k / n) w_k

The representation is the input of the model's last linear layer. The paper puts a projection head before that layer;
add one to your model to follow it. E counts steps instead of epochs.
"""

from dataclasses import dataclass, replace
from itertools import count
from typing import Annotated, Any

import torch
from annotated_types import Ge, Gt
from torch import nn
from torch.nn.functional import cosine_similarity

from testbed.api import PLAIN_SGD, Algorithm, Node, RoundOptions, Rounds, Traits, recv_latest, weighted_mean


@dataclass(frozen=True)
class Hyper(RoundOptions):
    """Hyperparameters of MOON."""

    local_steps: Annotated[int, Ge(1)] = 10
    """E: local steps per round."""
    mu: Annotated[float, Ge(0)] = 1.0
    """Weight of the contrastive loss."""
    temperature: Annotated[float, Gt(0)] = 0.5
    """tau."""


class Moon(Algorithm[Hyper]):
    """Model-contrastive federated learning."""

    Hyper = Hyper
    roles = ("server",)
    uses_torch = True
    fault_tolerance = "quorum"
    reference = "Li et al., Model-Contrastive Federated Learning, 2021, arXiv:2103.16257"

    async def server(self, node: Node) -> None:
        state = node.get_trained_state(node.build_model())
        rounds = Rounds(node, self.hyper)  # sends and gathers, also if workers crash and restart
        for version in count():
            await rounds.broadcast(node.workers, "model", state, version=version)
            messages = await rounds.gather("trained", node.workers, version=version)
            weights = [node.get_weight(message.sender, node.count_samples(message.sender)) for message in messages]
            state = weighted_mean([message.tensors for message in messages], weights)
            node.snapshot(state, version + 1)

    async def worker(self, node: Node) -> None:
        net, shared, previous = node.build_model(), node.build_model().eval(), node.build_model().eval()
        while True:
            message = await recv_latest(node, "model", node.server)
            net.load_state_dict(message.tensors, strict=False)
            shared.load_state_dict(message.tensors, strict=False)
            optimiser = node.build_optimiser(net)
            async for batch in node.batches(self.hyper.local_steps, cost=5 / 3):  # two further forward passes
                with torch.no_grad():
                    z_glob, z_prev = (represent(node, model, batch)[1] for model in (shared, previous))
                l_sup, z = represent(node, net, batch)
                similarities = torch.stack([cosine_similarity(z, z_glob), cosine_similarity(z, z_prev)])
                l_con = -(similarities / self.hyper.temperature).log_softmax(0)[0].mean()
                optimiser.zero_grad()
                (l_sup + self.hyper.mu * l_con).backward()
                optimiser.step()
            previous.load_state_dict(net.state_dict())
            await node.send(node.server, "trained", node.get_trained_state(net), version=message.version)

    def get_traits(self) -> Traits:
        return replace(PLAIN_SGD, weighting="samples", follows_weighting=True, resets_optimiser=True)


def represent(node: Node, model: nn.Module, batch: Any) -> tuple[torch.Tensor, torch.Tensor]:
    """Return the workload's loss on a batch, and the input of the model's last linear layer."""
    inputs = []
    *_, last = (layer for layer in model.modules() if isinstance(layer, nn.Linear))
    with last.register_forward_pre_hook(lambda _, arguments: inputs.append(arguments[0])):
        loss = node.loss(model, batch)
    return loss, inputs[-1].flatten(1)
