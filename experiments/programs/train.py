"""Distributed PyTorch training with DDP, or with local SGD if --local-steps is greater than 1.

torchrun train.py --local-steps 10
"""

import argparse
import json

import digits
import torch
import torch.distributed as dist
from torch.nn.functional import cross_entropy
from torch.nn.parallel import DistributedDataParallel
from torch.nn.utils import parameters_to_vector, vector_to_parameters

parser = argparse.ArgumentParser()
parser.add_argument("--local-steps", type=int, default=1)
parser.add_argument("--rounds", type=int, default=100)
parser.add_argument("--batch", type=int, default=32)
parser.add_argument("--lr", type=float, default=0.1)
args = parser.parse_args()

dist.init_process_group("gloo")
rank, world_size = dist.get_rank(), dist.get_world_size()
images, labels = map(torch.from_numpy, digits.load_shard(rank, world_size))
test_images, test_labels = map(torch.from_numpy, digits.load_test_set())
torch.manual_seed(1)
model = torch.nn.Sequential(torch.nn.Linear(64, 64), torch.nn.ReLU(), torch.nn.Linear(64, 10))
train_model = DistributedDataParallel(model) if args.local_steps == 1 else model
optimiser = torch.optim.SGD(model.parameters(), lr=args.lr)
torch.manual_seed(2 + rank)

for round_id in range(1, args.rounds + 1):
    for _ in range(args.local_steps):
        batch = torch.randint(len(images), (args.batch,))
        optimiser.zero_grad()
        cross_entropy(train_model(images[batch]), labels[batch]).backward()
        optimiser.step()
    if args.local_steps > 1:
        flat_params = parameters_to_vector(model.parameters()).detach()
        dist.all_reduce(flat_params)
        vector_to_parameters(flat_params / world_size, model.parameters())
    if rank == 0:
        model.eval()
        with torch.no_grad():
            logits = model(test_images)
        model.train()
        accuracy = (logits.argmax(1) == test_labels).float().mean().item()
        samples = round_id * args.local_steps * args.batch * world_size
        loss = cross_entropy(logits, test_labels).item()
        print("metric:", json.dumps({"accuracy": accuracy, "loss": loss, "round": round_id, "samples": samples}))
dist.destroy_process_group()
