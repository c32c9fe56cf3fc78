"""GPipe with two equal stages and four micro-batches."""

import torch
import torch.distributed as dist
from meter import STEPS, Meter
from mlp import build_model
from torch.distributed.pipelining import PipelineStage, ScheduleGPipe

dist.init_process_group("gloo")
rank = dist.get_rank()
layers = build_model()[2 * rank : 2 * rank + 2]
schedule = ScheduleGPipe(PipelineStage(layers, rank, 2, torch.device("cpu")), 4, loss_fn=torch.nn.functional.mse_loss)
optimiser, meter = torch.optim.SGD(layers.parameters(), lr=0.01), Meter()
for _ in range(STEPS):
    optimiser.zero_grad()
    if rank == 0:
        schedule.step(torch.randn(32, 256))
    else:
        schedule.step(target=torch.randn(32, 256))
    optimiser.step()
    meter.step()
dist.destroy_process_group()
