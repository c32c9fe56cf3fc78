"""Scenario in which the link of w1 goes down at 10 s for an hour, while all peers send to it.

w2 is already connected. w3 connects just before the outage, so the final ACK of its handshake is lost. w4 connects
during the outage. Each worker records a note on success.
"""

import numpy as np

from testbed.api import Algorithm, Node, NoHyper, Vector

OUTAGE_START, OUTAGE_END = 10.0, 3610.0
MAX_RTO = 121.0
"""Maximum TCP retransmission timeout plus a margin, in seconds."""
MODEL_SIZE = 10_000
"""Number of float32 values."""


def full(value: float) -> Vector:
    return np.full(MODEL_SIZE, value, np.float32)


class LinkOutage(Algorithm[NoHyper]):
    async def worker(self, node: Node) -> None:
        if node.rank < 2:
            await node.send(node.workers[1 - node.rank], "hello", full(0))
            await node.recv("hello")
        # For w3, SYN and SYN-ACK take 50 ms each, and the ACK reaches the failed link 40 ms later.
        await node.sleep((0, OUTAGE_START + 10, OUTAGE_START - 0.12, OUTAGE_START + 1000)[node.rank] - node.now())
        if node.rank:
            await node.send("w1", "ctrl", version=node.rank)
            await node.send("w1", "model", full(node.rank))
            assert (await node.recv("answer", "w1")).vector.tolist() == [node.rank] * MODEL_SIZE
        else:
            await node.sleep(OUTAGE_START + 20 - node.now())
            await node.send("w2", "queued", full(1))
            for tag in ("ctrl", "model"):
                for message in await node.gather(tag, node.peers):
                    if tag == "model":
                        await node.send(message.sender, "answer", message.vector)
            # The control and data connections are established sequentially.
            assert OUTAGE_END <= node.now() < OUTAGE_END + 2 * MAX_RTO, node.now()
        if node.rank == 1:
            assert (await node.recv("queued", "w1")).vector.tolist() == [1] * MODEL_SIZE
        model = node.initial_model()
        for step in range(5):
            model -= np.float32(0.1) * (await node.gradient(model)).vector
            model = await node.all_reduce(node.workers, f"step {step}", model) / np.float32(4)
        assert OUTAGE_END < node.now() < OUTAGE_END + 3 * MAX_RTO, node.now()
        node.log("resumed training", 1)
