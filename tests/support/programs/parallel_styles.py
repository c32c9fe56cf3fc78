"""Distributed training as written for GPUs. Prints the seconds per step of each style, once it has warmed up."""

import os
import time

import torch
import torch.distributed as dist
from torch import nn
from torch.distributed.pipelining import PipelineStage, ScheduleGPipe, ScheduleInterleavedZeroBubble

assert torch.cuda.is_available()
device = torch.device("cuda", int(os.environ["RANK"]) % torch.cuda.device_count())
torch.cuda.set_device(device)
dist.init_process_group("nccl", device_id=device)
rank = dist.get_rank()


def layers(count, width):
    return nn.Sequential(*(nn.Linear(width, width, bias=False) for _ in range(count))).cuda()


def measure(name, step):
    for _ in range(2):
        step()
    dist.barrier(device_ids=[0])
    start = time.monotonic()
    step()
    torch.cuda.synchronize()
    if rank == 0:
        print(name, time.monotonic() - start)


def pipeline(schedule):
    x = torch.ones(4, 2, device="cuda")
    return lambda: schedule.step(target=x) if rank else schedule.step(x)


ddp = nn.parallel.DistributedDataParallel(layers(8, 64), device_ids=[0], bucket_cap_mb=0.01)
measure("ddp", lambda: ddp(torch.ones(1, 64).to(device)).sum().backward())
for name, count in (("even", 2), ("uneven", 1 if rank else 3)):
    stage = PipelineStage(layers(count, 2), rank, 2, device)
    measure(name, pipeline(ScheduleGPipe(stage, 4, loss_fn=nn.MSELoss())))
stages = [PipelineStage(layers(1, 2), index, 4, device) for index in (rank, rank + 2)]
measure("zero_bubble", pipeline(ScheduleInterleavedZeroBubble(stages, 4, loss_fn=nn.MSELoss())))

# SyncBatchNorm on two halves of a batch must equal BatchNorm on the whole batch.
torch.manual_seed(0)
whole, weights = torch.randn(8, 3, 2, requires_grad=True), torch.randn(8, 3, 2)
own = slice(4 * rank, 4 * rank + 4)
half, reference, synchronised = whole[own].detach().requires_grad_(), nn.BatchNorm1d(3), nn.SyncBatchNorm(3).to(0)
(reference(whole) * weights).sum().backward()
(nn.parallel.DistributedDataParallel(synchronised)(half) * weights[own]).sum().backward()
torch.testing.assert_close(half.grad, whole.grad[own])
torch.testing.assert_close(synchronised.running_var, reference.running_var)
dist.destroy_process_group()
