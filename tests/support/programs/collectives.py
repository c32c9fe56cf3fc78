"""Checks the values of collectives in a timing-only run, on two hosts with two ranks each, and prints their times."""

import json
import os
import time
from datetime import timedelta

import torch
import torch.distributed as dist
from testbed_timing.values import is_placeholder

dist.init_process_group("nccl", timeout=timedelta(seconds=60))
rank = dist.get_rank()
left = (rank - 1) % 4
right = (rank + 1) % 4
inside, _ = dist.new_subgroups_by_enumeration([[0, 1], [2, 3]])
across, _ = dist.new_subgroups_by_enumeration([[0, 2], [1, 3]])
report = {"devices": torch.cuda.device_count(), "world": dist.get_world_size()}

for name, expected in {"SUM": 10, "AVG": 2.5, "PRODUCT": 24, "MIN": 1, "MAX": 4}.items():
    value = torch.tensor(rank + 1, dtype=torch.bfloat16)
    dist.all_reduce(value, getattr(dist.ReduceOp, name))
    assert value.item() == expected and not is_placeholder(value), name
mine = 10 * rank + torch.arange(4)
value = mine.clone()
dist.reduce(value, 1)
assert value.tolist() == ([60, 64, 68, 72] if rank == 1 else mine.tolist())
dist.all_to_all_single(value, mine)
assert value.tolist() == [rank, 10 + rank, 20 + rank, 30 + rank]
uneven = torch.empty(6)
dist.all_to_all_single(uneven, torch.full([4 * rank], float(rank)), [0, 1, 2, 3], [rank] * 4)
assert uneven.tolist() == [1, 2, 2, 3, 3, 3]
shard = torch.empty(1, dtype=torch.int64)
dist.reduce_scatter_tensor(shard, mine, async_op=True)
dist.all_gather_into_tensor(value, shard, async_op=True).wait(timedelta(seconds=10))
assert value.tolist() == [60, 64, 68, 72]
objects = [None] * 4
dist.all_gather_object(objects, "x" * rank)
assert objects == ["", "x", "xx", "xxx"]
dist.gather_object(rank, objects if rank == 3 else None, 3)
received = [None]
dist.scatter_object_list(received, objects[::-1], 3)
assert received == [3 - rank]
tokens = torch.arange(100_000) + rank
dist.broadcast(tokens, 3)
assert tokens[-1] == 100_002 and not is_placeholder(tokens)

sends = [dist.isend(torch.tensor([rank + tag]), right, tag=tag) for tag in (10, 20)]
dist.recv(shard, left, tag=20)
assert shard.item() == left + 20
assert dist.recv(shard, tag=10) == left and shard.item() == left + 10
nested = dist.all_reduce(torch.ones(1), async_op=True).get_future()
nested = nested.then(lambda done: dist.all_reduce(done.value()[0], async_op=True).get_future().wait())
assert nested.wait()[0].item() == 16


def measure(name, function):
    """Record the seconds of a call, once the congestion windows have grown."""
    for _ in range(5):
        dist.barrier()
        time.sleep(4 - time.monotonic() % 4)  # all ranks start at once, as no call takes this long
        start = time.monotonic()
        function()
        torch.cuda.synchronize()
    report[name] = time.monotonic() - start


def send_quantised():
    if rank == 2:
        dist.send(torch.randn(25_000_000).to(torch.int8), 0)
    elif rank == 0:
        buffer = torch.empty(25_000_000, dtype=torch.int8)
        dist.recv(buffer, 2)
        assert is_placeholder(buffer)


measure("inside", lambda: dist.all_reduce(torch.empty(250_000_000), group=inside))
measure("small", lambda: dist.all_reduce(torch.ones(100)))
measure("tree", lambda: dist.all_reduce(torch.empty(12_500_000)))
measure("ring", lambda: rank % 2 or dist.all_reduce(torch.empty(12 << 20), group=across))
measure("int8", send_quantised)
dist.barrier()
if rank != 3:
    try:
        dist.all_reduce(torch.ones(1))
    except dist.DistNetworkError as error:
        report["failure"] = str(error)
if rank == 0:
    time.sleep(10)  # its launcher serves the others until they have exited
    os.write(1, json.dumps(report).encode() + b"\n")
