"""Differentially private SGD with Opacus."""

import torch
import torch.distributed as dist
from meter import STEPS, Meter
from mlp import build_model
from opacus import PrivacyEngine
from opacus.distributed import DifferentiallyPrivateDistributedDataParallel
from torch.utils.data import DataLoader, TensorDataset

dist.init_process_group("gloo")
model, meter = DifferentiallyPrivateDistributedDataParallel(build_model()), Meter()
model, optimiser, loader = PrivacyEngine().make_private(
    module=model,
    optimizer=torch.optim.SGD(model.parameters(), lr=0.01),
    data_loader=DataLoader(TensorDataset(torch.randn(32 * STEPS, 256)), batch_size=32),
    noise_multiplier=1.0,
    max_grad_norm=1.0,
)
for (inputs,) in loader:
    optimiser.zero_grad()
    model(inputs).square().mean().backward()
    optimiser.step()
    meter.step()
dist.destroy_process_group()
