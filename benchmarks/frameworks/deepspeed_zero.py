"""DeepSpeed with ZeRO stage 1. Its first run compiles an operator."""

import deepspeed
import torch
from meter import STEPS, Meter
from mlp import build_model

model, meter = build_model(), Meter()
buckets = dict.fromkeys(("reduce_bucket_size", "allgather_bucket_size"), 10**6)  # the defaults take gigabytes
config = {"train_micro_batch_size_per_gpu": 32, "zero_optimization": {"stage": 1, **buckets}}
engine = deepspeed.initialize(model=model, optimizer=torch.optim.Adam(model.parameters()), config=config)[0]
for _ in range(STEPS):
    engine.backward(engine(torch.randn(32, 256)).square().mean())
    engine.step()
    meter.step()
