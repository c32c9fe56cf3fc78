"""A training loop with Hugging Face Accelerate."""

import torch
from accelerate import Accelerator
from meter import STEPS, Meter
from mlp import build_model

accelerator, model, meter = Accelerator(), build_model(), Meter()
model, optimiser = accelerator.prepare(model, torch.optim.SGD(model.parameters(), lr=0.01))
for _ in range(STEPS):
    optimiser.zero_grad()
    accelerator.backward(model(torch.randn(32, 256)).square().mean())
    optimiser.step()
    meter.step()
accelerator.end_training()
