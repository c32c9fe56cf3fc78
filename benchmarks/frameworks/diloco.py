"""torchft's DiLoCo with ten inner steps per round. Each host is a replica group."""

import os
import socket

import torch
from meter import STEPS, Meter
from mlp import build_model
from torchft import Manager, ProcessGroupGloo
from torchft.local_sgd import DiLoCo

INNER_STEPS, STORE_PORT = 10, 29600

host, model, meter = socket.gethostname(), build_model(), Meter()
store = torch.distributed.TCPStore(host, STORE_PORT, is_master=True, wait_for_workers=False)
manager = Manager(
    ProcessGroupGloo(), model.load_state_dict, model.state_dict, min_replica_size=2, use_async_quorum=False,
    rank=0, world_size=1, store_addr=host, store_port=STORE_PORT, lighthouse_addr="http://server:29510",
    replica_id=os.environ["RANK"],
)  # fmt: skip
inner = torch.optim.AdamW(model.parameters())
outer = torch.optim.SGD(model.parameters(), lr=0.7, momentum=0.9, nesterov=True)
with DiLoCo(manager, [model], inner, outer, sync_every=INNER_STEPS, pin_memory=False):
    for _ in range(STEPS):
        for _ in range(INNER_STEPS):
            inner.zero_grad()
            model(torch.randn(32, 256)).square().mean().backward()
            inner.step()
        meter.step()
assert manager.current_step() == STEPS, "a round was not committed"
manager.shutdown()
