"""Scenario that exercises the node API and asserts the results."""

import numpy as np

from testbed.api import Algorithm, DeadlineExceededError, Message, Node, NoHyper, PeerLostError, Vector


class NodeApi(Algorithm[NoHyper]):
    """Smoke test that records `done` on each worker that passes."""

    roles = ("monitor",)

    async def monitor(self, node: Node) -> None:
        for message in await node.gather("ready", node.workers):
            await node.send(message.sender, "go", version=7)

    async def worker(self, node: Node) -> None:
        (monitor,) = node.members("monitor")
        await node.send(monitor, "ready")
        assert (await node.recv("go", monitor, version=7)).version == 7
        for size in (0, 1, 7, 1001):
            local = np.arange(size, dtype=np.float32) * (node.rank + 1)
            total = await node.all_reduce(node.workers, f"sum{size}", local)
            np.testing.assert_array_equal(total, np.arange(size, dtype=np.float32) * 6)
        mixed = await node.mix(dict.fromkeys(node.peers, 0.25), "mix", np.full(5, 4 * node.rank, np.float32), version=3)
        np.testing.assert_array_equal(mixed, 3 + node.rank)  # mean of 0, 4 and 8 with self-weight 1/2
        await self.check_pulls(node)
        await self.check_exchanges(node)
        await self.check_misc(node)
        node.log("done", 1)

    async def check_pulls(self, node: Node) -> None:
        model = np.full(5001, node.rank, np.float32)
        node.publish(model, 1)
        model[:] = 9
        peer = node.workers[(node.rank + 1) % 3]
        pull_task = node.spawn(node.pull(peer, after=1))
        first = await node.pull(peer)
        assert set(first.vector.tolist()) == {(node.rank + 1) % 3} and first.version == 1
        await node.sleep(1.0)
        node.publish(model, 2)
        assert set((await pull_task).vector.tolist()) == {9}
        try:
            await node.pull(peer, name="nothing", deadline=0.25)
        except DeadlineExceededError:
            return
        raise AssertionError("expected DeadlineExceededError for an unpublished name")

    async def check_exchanges(self, node: Node) -> None:
        self.model: Vector = np.full(5, node.rank, np.float32)

        def take(message: Message) -> None:
            self.model = (self.model + message.vector) / 2

        node.on_exchange(lambda: self.model, take)
        for _ in range(5):
            await node.exchange(node.peers[node.rng.integers(2)])
        await node.all_reduce(node.workers, "final barrier", np.empty(0, np.float32))
        total = await node.all_reduce(node.workers, "held", self.model)
        np.testing.assert_allclose(total, 3.0, atol=1e-5)  # exchanges preserve the sum 0 + 1 + 2

    async def check_misc(self, node: Node) -> None:
        await node.send(node.name, "self", np.ones(3, np.float32))
        assert node.poll("self") is not None and node.poll("self") is None
        model = node.initial_model()
        trained = await node.train(await node.train(model, 2), 2, reset=False)
        assert trained.shape == model.shape and node.tensors[-1].stop == len(model)
        assert np.isfinite((await node.gradient(model, batch=3)).vector).all()
        if node.rank == 0:
            try:
                await node.recv("never", node.workers[2])
            except PeerLostError as error:
                assert error.peer == node.workers[2]
        elif node.rank == 2:
            await node.send(node.workers[0], "hello")
            node.log("done", 1)
            await node.sleep(1000)
