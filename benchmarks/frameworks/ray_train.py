"""Ray Train's TorchTrainer, on the cluster of ray.yaml."""

import socket

import ray
from ray.train import ScalingConfig
from ray.train.torch import TorchTrainer, prepare_model


def train() -> None:
    import torch
    from meter import STEPS, Meter
    from mlp import build_model

    model = prepare_model(build_model())
    optimiser, meter = torch.optim.SGD(model.parameters(), lr=0.01), Meter()
    for _ in range(STEPS):
        optimiser.zero_grad()
        model(torch.randn(32, 256)).square().mean().backward()
        optimiser.step()
        if socket.gethostname() == "w1":  # Ray prints the output of all workers on the server
            meter.step()


head = socket.gethostbyname("server")
ray.init(f"{head}:6379", _node_ip_address=head)
print("nodes:", *sorted(node["NodeID"] for node in ray.nodes()))
TorchTrainer(train, scaling_config=ScalingConfig(num_workers=2)).fit()
