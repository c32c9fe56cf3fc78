"""Ten steps of an MLP with 16.8M parameters under `pipeline` or `tensor` parallelism, for timing_only.py."""

import sys
import time

import torch
import torch.distributed as dist
from torch import nn

WIDTH, LAYERS, BATCH, MICRO_BATCHES, STEPS = 1024, 16, 64, 4, 10

dist.init_process_group("gloo")
rank, size = dist.get_rank(), dist.get_world_size()
is_pipeline = sys.argv[1] == "pipeline"
model = nn.Sequential(*[nn.Linear(WIDTH, WIDTH, bias=False) for _ in range(LAYERS // size if is_pipeline else LAYERS)])
if is_pipeline:
    from torch.distributed.pipelining import PipelineStage, Schedule1F1B

    schedule = Schedule1F1B(PipelineStage(model, rank, size, torch.device("cpu")), MICRO_BATCHES, nn.MSELoss())
else:
    from torch.distributed.tensor.parallel import ColwiseParallel, RowwiseParallel, parallelize_module

    plan = {str(index): RowwiseParallel() if index % 2 else ColwiseParallel() for index in range(LAYERS)}
    parallelize_module(model, dist.init_device_mesh("cpu", (size,)), plan, src_data_rank=None)
optimiser = torch.optim.SGD(model.parameters(), lr=0.01)
dist.barrier()
start = time.monotonic()
for _ in range(STEPS):
    batch = torch.randn(BATCH * (MICRO_BATCHES if is_pipeline else 2), WIDTH)
    if not is_pipeline:
        model(batch).square().mean().backward()
    elif rank == 0:
        schedule.step(batch)
    else:
        schedule.step(target=batch if rank == size - 1 else None)
    optimiser.step()
    optimiser.zero_grad()
if rank == 0:
    print(f"{LAYERS * WIDTH**2:,} parameters\n{STEPS} steps in {time.monotonic() - start:.6f} s")
dist.destroy_process_group()
