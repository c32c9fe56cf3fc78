"""Scenario that checks quantised, sparse and quorum-based communication on any engine."""

import numpy as np

from testbed.api import Algorithm, Node, NoHyper, decode_sparse, dequantise, quantise, sparse_vector


class Compression(Algorithm[NoHyper]):
    """Smoke test that records `done` on each worker that passes."""

    async def worker(self, node: Node) -> None:
        await self.check_bit_patterns(node)
        await self.check_quantised_all_reduce(node)
        await self.check_sparse(node)
        await self.check_quorum(node)
        node.log("done", 1)

    async def check_bit_patterns(self, node: Node) -> None:
        """Payloads must arrive bit for bit, even if they look like signalling NaNs."""
        size = len(node.workers)
        parts = [np.full(1000 + index, 0x7F800001 + 10 * node.rank + index, "<u4") for index in range(size)]
        received = await node.all_to_all(node.workers, "bits", [part.view("<f4") for part in parts])
        for sender, part in enumerate(received):
            assert len(part) == 1000 + node.rank
            assert set(part.view("<u4").tolist()) == {0x7F800001 + 10 * sender + node.rank}
        gathered = await node.all_gather(node.workers, "all bits", parts[0].view("<f4"))
        assert sorted(set(gathered.view("<u4").tolist())) == [0x7F800001 + 10 * sender for sender in range(size)]

    async def check_quantised_all_reduce(self, node: Node) -> None:
        """Integers up to the maximum level are quantised exactly."""
        size = len(node.workers)
        for bits, max_level in ((1, 1), (2, 1), (4, 7), (8, 127)):
            vector = np.resize(np.arange(-max_level, max_level + 1, 2 if bits == 1 else 1), 5003).astype(np.float32)
            message = quantise(vector, bits)
            np.testing.assert_allclose(dequantise(message, 5003, bits), vector, rtol=1e-6)
            total = await node.all_reduce(node.workers, f"sum of {bits}", vector, bits=bits)
            np.testing.assert_allclose(total, size * vector, rtol=1e-6)
            noise = node.rng.normal(size=5003).astype(np.float32)
            total = await node.all_reduce(node.workers, f"uneven sum of {bits}", noise, bits=bits)
            totals = await node.all_gather(node.workers, f"compared {bits}", total)
            assert {row.tobytes() for row in totals.reshape(size, -1)} == {total.tobytes()}

    async def check_sparse(self, node: Node) -> None:
        selected = np.arange(node.rank, 20_000, 97)
        values = np.where(selected % 2, 3, -5).astype(np.float32)
        for bits in (None, 32, 2):
            await node.broadcast(node.workers, f"entries {bits}", sparse_vector(selected, values, bits=bits))
            for message in await node.gather(f"entries {bits}", node.workers):
                indices, received = decode_sparse(message.vector)
                assert np.array_equal(indices, np.arange(node.workers.index(message.sender), 20_000, 97))
                assert np.array_equal(received, np.where(indices % 2, 3, -5))

    async def check_quorum(self, node: Node) -> None:
        """The last worker replies one second late, so its message is dropped."""
        first, *_, last = node.workers
        await node.all_gather(node.workers, "together", np.empty(0, np.float32))
        if node.name == last:
            await node.sleep(1.0)
        await node.send(first, "answer", np.ones(3, np.float32), version=1)
        await node.send(first, "answer", np.ones(3, np.float32), version=2)
        if node.name == first:
            quorum = len(node.workers) - 1
            received = await node.gather_some("answer", node.workers, quorum=quorum, grace=0.25, version=1)
            assert [message.sender for message in received] == list(node.workers[:-1])
            received = await node.gather_some("answer", node.workers, quorum=len(node.workers), version=2)
            assert [message.sender for message in received] == list(node.workers)
            assert node.poll("answer") is None
