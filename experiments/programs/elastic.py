"""DDP training that resumes whenever torchrun restarts it with a different set of workers.

Each host keeps a checkpoint on its own disk. After a restart, the worker with the latest one sends it to the others.
"""

import argparse
import json
import os
import tempfile
from datetime import timedelta
from pathlib import Path

import digits
import torch
import torch.distributed as dist
from torch.nn.functional import cross_entropy
from torch.nn.parallel import DistributedDataParallel

parser = argparse.ArgumentParser()
parser.add_argument("--steps", type=int, default=100)
parser.add_argument("--batch", type=int, default=32)
parser.add_argument("--lr", type=float, default=0.04)
parser.add_argument("--timeout", type=float, default=5, help="seconds after which a collective fails")
args = parser.parse_args()

dist.init_process_group("gloo", timeout=timedelta(seconds=args.timeout))
rank, world_size = dist.get_rank(), dist.get_world_size()
images, labels = map(torch.from_numpy, digits.load_shard(rank, world_size))
test_images, test_labels = map(torch.from_numpy, digits.load_test_set())
torch.manual_seed(1)
model = torch.nn.Sequential(torch.nn.Linear(64, 64), torch.nn.ReLU(), torch.nn.Linear(64, 10))

checkpoint = Path(tempfile.gettempdir(), "elastic.state")
state = torch.load(checkpoint) if checkpoint.exists() else {"step": 0, "samples": 0, "model": model.state_dict()}
steps = [0] * world_size
dist.all_gather_object(steps, state["step"])
message = [state]
dist.broadcast_object_list(message, src=steps.index(max(steps)))
state = message[0]
model.load_state_dict(state["model"])
print(f"starting at step {state['step']} with {world_size} workers")

train_model = DistributedDataParallel(model)
optimiser = torch.optim.SGD(model.parameters(), lr=args.lr)
samples = state["samples"]
for step in range(state["step"] + 1, args.steps + 1):
    batch = torch.randint(len(images), (args.batch,), generator=torch.Generator().manual_seed(1000 * step + rank))
    optimiser.zero_grad()
    cross_entropy(train_model(images[batch]), labels[batch]).backward()
    optimiser.step()
    samples += args.batch * world_size
    torch.save({"step": step, "samples": samples, "model": model.state_dict()}, checkpoint.with_suffix(".new"))
    os.replace(checkpoint.with_suffix(".new"), checkpoint)
    if rank == 0:
        with torch.no_grad():
            accuracy = (model(test_images).argmax(1) == test_labels).float().mean().item()
        print("metric:", json.dumps({"accuracy": accuracy, "round": step, "samples": samples, "workers": world_size}))
dist.destroy_process_group()
