"""hivemind's decentralised averaging of 1 MiB. The first worker is the initial peer of the DHT."""

import os
import socket
import time

import hivemind
import torch
from meter import STEPS, Meter

rank = int(os.environ["RANK"])
store = torch.distributed.TCPStore(os.environ["MASTER_ADDR"], 29600, is_master=rank == 0, wait_for_workers=False)
address = f"/ip4/{socket.gethostbyname(socket.gethostname())}/tcp/4001"
dht = hivemind.DHT([store.get("peer").decode()] if rank else None, start=True, host_maddrs=[address])
if rank == 0:
    store.set("peer", str(dht.get_visible_maddrs()[0]))
tensors = [torch.full((512, 512), float(rank))]
averager, meter = hivemind.DecentralizedAverager(tensors, dht, start=True, prefix="mean", target_group_size=2), Meter()
for _ in range(STEPS):
    averager.step(timeout=60)
    meter.step()
with averager.get_tensors() as (mean,):
    assert mean.mean() == 0.5
time.sleep(2)  # let the peer finish
averager.shutdown()
dht.shutdown()
