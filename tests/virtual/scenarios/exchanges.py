"""Edge cases of pulls, exchanges and collectives that must behave identically on every engine.

Each case runs in a separate time slot. Every worker records the case name on success, or the error on failure.
"""

import numpy as np

from testbed.api import Algorithm, DeadlineExceededError, Message, Node, NoHyper, Vector
from tests.virtual.scenarios.slots import is_at, run_cases

CASES = (
    "check_withdrawal",
    "check_mutual_requests",
    "check_cyclic_requests",
    "check_random_requests",
    "check_full_duplex",
    "check_republishing",
    "check_collective_errors",
    "check_competing_receivers",
)
SLOT_SECONDS = 40.0
"""Duration of each case's time slot."""


def full(value: float, size: int = 5) -> Vector:
    return np.full(size, value, np.float32)


async def assert_times_out(operation: object) -> None:
    try:
        await operation  # type: ignore[misc]
    except DeadlineExceededError:
        return
    raise AssertionError("expected DeadlineExceededError")


class Exchanges(Algorithm[NoHyper]):
    async def worker(self, node: Node) -> None:
        self.model, self.num_exchanges = full(node.rank), 0
        await run_cases(self, node, CASES, SLOT_SECONDS)

    def start_averaging(self, node: Node, value: float) -> None:
        """Reset the local vector to `value` and register callbacks that average it."""
        self.model, self.num_exchanges = full(value), 0
        node.on_exchange(lambda: self.model, self.take)

    def take(self, message: Message) -> None:
        self.model = (self.model + message.vector) / 2
        self.num_exchanges += 1

    async def check_withdrawal(self, node: Node) -> None:
        """w2 registers its callbacks after 10 s, so earlier requests block and keep their initiator busy."""
        start = node.now()
        if node.rank != 1:
            self.start_averaging(node, 4 * node.rank)
        if node.rank == 0:
            await node.sleep(0.5)
            await assert_times_out(node.exchange("w3", deadline=1))  # w3 is busy; the lower rank is queued
            assert is_at(node, start + 1.5)
            await node.sleep(start + 5 - node.now())
            await assert_times_out(node.exchange("w2", deadline=2))
            assert is_at(node, start + 7)
        elif node.rank == 2:
            await assert_times_out(node.exchange("w2", deadline=3))
            assert is_at(node, start + 3)
            await node.sleep(start + 5.5 - node.now())
            await assert_times_out(node.exchange("w1", deadline=0.8))  # w1 is busy; the higher rank is rejected
            assert is_at(node, start + 6.3)
        await node.sleep(start + 10 - node.now())
        if node.rank == 1:
            self.start_averaging(node, 2)
        await node.sleep(1)
        # Withdrawn requests had no effect.
        assert self.num_exchanges == 0 and self.model.tolist() == [(0, 2, 8)[node.rank]] * 5
        if node.rank == 2:
            assert (await node.exchange("w1")).vector.tolist() == [0] * 5
        await node.sleep(start + 13 - node.now())
        if node.rank == 0:
            assert (await node.exchange("w2")).vector.tolist() == [2] * 5
        await node.sleep(start + 15 - node.now())
        if node.rank == 2:
            assert (await node.exchange("w2")).vector.tolist() == [3] * 5
        await node.sleep(start + 17 - node.now())
        # 0 2 8; w1 and w3: 4 2 4; w1 and w2: 3 3 4; w2 and w3: 3 3.5 3.5
        assert self.model.tolist() == [(3, 3.5, 3.5)[node.rank]] * 5 and self.num_exchanges == 2

    async def check_mutual_requests(self, node: Node) -> None:
        self.start_averaging(node, node.rank)
        for index in range(3):
            await node.sleep(2)
            if node.rank < 2:
                message = await node.exchange(node.workers[1 - node.rank])
                # Mutual requests merge into one exchange: (0, 1) becomes (0.5, 0.5).
                assert message.vector.tolist() == [1 - node.rank if index == 0 else 0.5] * 5
                assert self.num_exchanges == index + 1 and self.model.tolist() == [0.5] * 5
        await node.sleep(2)
        assert self.num_exchanges == (3, 3, 0)[node.rank]

    async def check_cyclic_requests(self, node: Node) -> None:
        """All workers repeatedly request exchanges in a cycle."""
        self.start_averaging(node, 2.0**node.rank)
        for index in range(10):
            await node.exchange(node.workers[(node.rank + (1 if index % 2 else 2)) % 3])
        await self.assert_sum(node, 1 + 2 + 4)

    async def check_random_requests(self, node: Node) -> None:
        self.start_averaging(node, 2.0**node.rank)
        for _ in range(12):
            await node.exchange(node.peers[node.rng.integers(2)])
            await node.sleep(float(node.rng.random()) * 0.05)
        await self.assert_sum(node, 1 + 2 + 4)

    async def check_full_duplex(self, node: Node) -> None:
        """400 kB take 0.6 s from w3 and 0.3 s from w2. w1 increments its vector during two exchanges."""
        start = node.now()
        self.model, self.sent = full(10 * node.rank, 100_000), full(0, 0)
        node.on_exchange(self.give, self.take_delta, at_once=True)
        await self.barrier(node, "ready")
        await node.sleep(start + 2 - node.now())
        if node.rank == 0:
            await node.sleep(0.2)
            self.model += 1
            await node.sleep(3)
            self.model += 1
        elif node.rank == 1:
            await node.sleep(0.1)
            await node.exchange("w1")  # overtakes w3, which invalidates the early reply to w3
            assert (self.model == 5.5).all()  # 1 and 10
            await node.sleep(start + 5 - node.now())
            await node.exchange("w1")
            assert node.now() < start + 5.8  # half-duplex would take 1 s, including slow start
            assert (self.model == 9.125).all()  # 12.75 and 5.5, and w1 has the new step
        else:
            await node.exchange("w1")
            assert (self.model == 12.75).all()  # 5.5 and 20
        await node.sleep(start + 7 - node.now())
        assert (self.model == (10.125, 9.125, 12.75)[node.rank]).all()
        for _ in range(5):
            await node.exchange(node.peers[node.rng.integers(2)])
            await node.sleep(float(node.rng.random()) * 0.05)
        await self.assert_sum(node, 0 + 10 + 20 + 2)

    def give(self) -> Vector:
        self.sent = self.model.copy()
        return self.sent

    def take_delta(self, message: Message) -> None:
        self.model += (message.vector - self.sent) / 2

    async def assert_sum(self, node: Node, expected: float) -> None:
        for message in await self.barrier(node, "asked"):
            assert message.sender in node.workers  # all exchanges have completed
        total = await node.all_reduce(node.workers, "held", self.model)
        np.testing.assert_allclose(total, expected, atol=1e-4)

    async def barrier(self, node: Node, tag: str) -> list[Message]:
        await node.broadcast(node.workers, tag)
        return await node.gather(tag, node.workers)

    async def check_republishing(self, node: Node) -> None:
        """400 kB take 0.6 s to w3 and 0.3 s to w2, and are replaced twenty times a second."""
        start = node.now()
        if node.rank == 0:
            vector = full(0, 100_000)
            for version in range(120):
                vector[:] = version  # publish copies the vector
                node.publish(vector, version)
                await node.sleep(0.05)
            vector[:] = -1
            return
        pulled = [await node.pull("w1")]
        while pulled[-1].version < 119:
            pulled.append(await node.pull("w1", after=pulled[-1].version))
        for message in pulled:
            assert len(message.vector) == 100_000 and (message.vector == message.version).all()
        versions = [message.version for message in pulled]
        assert versions == sorted(set(versions))
        # Each pull returns the latest version, skipping those published during the previous transfer.
        link = (10e6, 5e6)[node.rank - 1]
        assert 2 < len(versions) <= 1 + (node.now() - start) / (3.2e6 / link)
        assert max(np.diff(versions)) >= 3.2e6 / link / 0.05 - 1
        latest = await node.pull("w1")
        latest.vector[:] = 0
        assert latest.version == 119 and (await node.pull("w1", deadline=5)).vector.tolist() == [119] * 100_000

    async def check_collective_errors(self, node: Node) -> None:
        start = node.now()
        if node.rank < 2:
            for index, collective in enumerate((node.all_reduce, node.reduce_scatter, node.all_gather)):
                await assert_times_out(collective(node.workers, f"without w3 {index}", full(1), deadline=0.5))
                assert is_at(node, start + 0.5 * (index + 1))
            pair = await node.all_reduce(node.workers[:2], "without w3", full(node.rank + 1))
            assert pair.tolist() == [3] * 5
        else:
            for group in (["w1", "w2"], ["w3", "w3"]):
                try:
                    await node.all_reduce(group, "not mine", full(1))
                except ValueError as error:
                    assert "w3" in str(error)
                else:
                    raise AssertionError("expected ValueError for an invalid group")
        await self.barrier(node, "ready")
        sums = [node.spawn(node.all_reduce(node.workers, f"sum {k}", full(k + node.rank, 1001))) for k in range(4)]
        for k, total in enumerate(sums):  # concurrent, with distinct tags
            assert (await total).tolist() == [3 * k + 3] * 1001
        for k in range(3):  # sequential, reusing a tag
            assert (await node.all_reduce(node.workers, "again", full(k))).tolist() == [3 * k] * 5

    async def check_competing_receivers(self, node: Node) -> None:
        """If one of two receivers times out, the other must get the message."""
        if node.rank == 0:
            first, second = node.spawn(node.gather("m", ["w2", "w3"], deadline=2)), node.spawn(node.recv("m", "w2"))
            await assert_times_out(first)
            assert (await second).version == 1
            assert node.poll("m") is None
        elif node.rank == 1:
            await node.send("w1", "m", version=1)
