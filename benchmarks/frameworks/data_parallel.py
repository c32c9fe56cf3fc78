"""PyTorch's DistributedDataParallel or, with the argument `fsdp2`, its fully sharded data parallelism."""

import sys

import torch
import torch.distributed as dist
from meter import STEPS, Meter
from mlp import build_model

dist.init_process_group("gloo")
layers = build_model()
model: torch.nn.Module = layers
if "fsdp2" in sys.argv:
    from torch.distributed.device_mesh import init_device_mesh
    from torch.distributed.fsdp import fully_shard

    mesh = init_device_mesh("cpu", (dist.get_world_size(),))
    for module in (*layers, layers):
        fully_shard(module, mesh=mesh)
else:
    model = torch.nn.parallel.DistributedDataParallel(layers)
optimiser, meter = torch.optim.SGD(model.parameters(), lr=0.01), Meter()
for _ in range(STEPS):
    optimiser.zero_grad()
    model(torch.randn(32, 256)).square().mean().backward()
    optimiser.step()
    meter.step()
dist.destroy_process_group()
