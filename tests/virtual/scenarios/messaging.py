"""Edge cases of messaging, computation and tasks that must behave identically on every engine.

Each case runs in a separate time slot. Every worker records the case name on success, or the error on failure.
"""

import numpy as np

from testbed.api import Algorithm, DeadlineExceededError, Node, NoHyper, PeerLostError, Vector, split_evenly
from tests.virtual.scenarios.slots import is_at, run_cases

CASES = (
    "check_lengths",
    "check_loopback",
    "check_send_timeout",
    "check_control_timeout",
    "check_broadcast_timeout",
    "check_deadlines",
    "check_tasks",
    "check_compute",
)
SLOT_SECONDS = 20.0
"""Duration of each case's time slot."""
MEGABYTE = 250_000
"""Number of float32 values in 1 MB, which takes 1.6 s on the link of w3 and 0.8 s on that of w2."""


def full(value: float, size: int = MEGABYTE) -> Vector:
    return np.full(size, value, np.float32)


class Messages(Algorithm[NoHyper]):
    roles = ("monitor",)

    async def monitor(self, node: Node) -> None:
        received = await node.gather("done", node.workers)
        node.log("all done", len(received))

    async def worker(self, node: Node) -> None:
        await run_cases(self, node, CASES, SLOT_SECONDS)
        await node.send(node.members("monitor")[0], "done")

    async def check_lengths(self, node: Node) -> None:
        right, left = node.workers[(node.rank + 1) % 3], node.workers[(node.rank + 2) % 3]
        exchanged: list[Vector] = []
        node.on_exchange(lambda: full(node.rank, size), lambda message: exchanged.append(message.vector))
        for size in (0, 1, 3, 7, 1001):
            values = np.arange(size, dtype=np.float32)
            # Non-contiguous arrays can be sent, and received vectors are writable.
            await node.send(right, "ring", (np.arange(2 * size, dtype=np.float32) + 10 * node.rank)[::2], version=size)
            received = (await node.recv("ring", left, version=size)).vector
            np.testing.assert_array_equal(received, 2 * values + 10 * ((node.rank + 2) % 3))
            received += 1
            node.publish(values * node.rank, size, name=f"of {size}")
            pulled = await node.pull(right, name=f"of {size}")
            np.testing.assert_array_equal(pulled.vector, values * ((node.rank + 1) % 3))
            assert pulled.version == size and pulled.sender == right
            if node.rank == 0:
                np.testing.assert_array_equal((await node.exchange("w2")).vector, full(1, size))
            total = await node.all_reduce(node.workers, "sum", values * (node.rank + 1))
            np.testing.assert_array_equal(total, values * 6)
            part = await node.reduce_scatter(node.workers, "part", values * (node.rank + 1))
            np.testing.assert_array_equal(part, (values * 6)[split_evenly(size, 3)[node.rank]])
            local = full(node.rank, (size, 0, size // 2)[node.rank])
            gathered = await node.all_gather(node.workers, "parts", local)
            np.testing.assert_array_equal(gathered, np.repeat([0, 2], [size, size // 2]))
            if node.rank == 1:
                await node.broadcast(node.workers, "all", values, version=size)
            np.testing.assert_array_equal((await node.recv("all", "w2", version=size)).vector, values)
            await node.send("w1", "back", full(node.rank, size))
            if node.rank == 0:
                replies = await node.gather("back", ["w3", "w1", "w2"])
                assert [message.sender for message in replies] == ["w3", "w1", "w2"]
                np.testing.assert_array_equal(np.stack([m.vector for m in replies]), np.outer([2, 0, 1], full(1, size)))
        # Initiator and responder each handled every exchange once.
        assert [len(vector) for vector in exchanged] == ([] if node.rank == 2 else [0, 1, 3, 7, 1001])

    async def check_loopback(self, node: Node) -> None:
        start = node.now()
        local = full(1, 3)
        await node.send(node.name, "ctrl", version=4, meta={"a": [1, None]})
        await node.send(node.name, "vector", local, version=5)
        local[:] = 7
        control, vector = node.poll("ctrl"), node.poll("vector", node.name, version=5)
        assert control is not None and vector is not None and node.poll("vector") is None
        assert (control.sender, control.version, control.meta, len(control.vector)) == (
            node.name,
            4,
            {"a": [1, None]},
            0,
        )
        assert vector.vector.tolist() == [1, 1, 1]
        recv_task = node.spawn(node.recv("later", node.name))
        await node.sleep(0)
        await node.send(node.name, "later")
        assert (await recv_task).sender == node.name
        np.testing.assert_array_equal(await node.all_reduce([node.name], "alone", local), local)
        np.testing.assert_array_equal(await node.all_gather([node.name], "alone", local), local)
        node.publish(local, 1, name="own")
        local[:] = 8
        pulled = await node.pull(node.name, name="own")
        assert (pulled.sender, pulled.version, pulled.vector.tolist()) == (node.name, 1, [7, 7, 7])
        pulled.vector[:] = 9
        assert (await node.pull(node.name, name="own")).vector.tolist() == [7, 7, 7]
        assert node.now() == start  # loopback is instantaneous
        await self.assert_raises(node, node.exchange(node.name), ValueError)
        pull_task = node.spawn(node.pull(node.name, name="own", after=1))
        await node.sleep(1)
        assert not pull_task.done
        node.publish(local, 2, name="own")
        assert (await pull_task).version == 2 and is_at(node, start + 1)
        await self.assert_raises(node, node.pull(node.name, name="own", after=2, deadline=0.5), DeadlineExceededError)
        assert is_at(node, start + 1.5)
        pending = node.spawn(node.broadcast(node.workers, "to all", full(node.rank)))
        await node.sleep(0)
        loopback = node.poll("to all")
        assert loopback is not None and loopback.sender == node.name
        assert node.poll("to all") is None and is_at(node, start + 1.5)  # remote copies are still in flight
        await node.send(node.name, "to all", loopback.vector)
        messages = await node.gather("to all", node.workers)
        assert [int(message.vector.mean()) for message in messages] == [0, 1, 2]
        await pending

    async def assert_raises(self, node: Node, operation: object, error_type: type[Exception]) -> Exception:
        try:
            await operation  # type: ignore[misc]
        except error_type as error:
            return error
        raise AssertionError(f"expected {error_type.__name__} at {node.now()}")

    async def check_send_timeout(self, node: Node) -> None:
        if node.rank == 0:
            start = node.now()
            await node.send("w3", "x", full(0), version=0)
            assert is_at(node, start)  # the send buffer holds one message
            late = node.spawn(
                self.assert_raises(node, node.send("w3", "x", full(1), version=1, deadline=0.3), DeadlineExceededError)
            )
            queued = node.spawn(node.send("w3", "x", full(2, 7), version=2))
            await late
            assert is_at(node, start + 0.3)
            for version, size in ((3, 3), (4, MEGABYTE), (5, 0), (6, MEGABYTE)):
                await node.send("w3", "x", full(version, size), version=version)
            await queued
            replies = [await node.recv("answer", "w3") for _ in range(3)]
            assert [(message.version, len(message.vector)) for message in replies] == [(0, 0), (1, MEGABYTE), (2, 3)]
            await node.send("w3", "no more")
        elif node.rank == 2:
            received = [await node.recv("x", "w1") for _ in range(6)]
            assert [message.version for message in received] == [0, 2, 3, 4, 5, 6]
            assert all((message.vector == message.version).all() for message in received)
            assert [len(message.vector) for message in received] == [MEGABYTE, 7, 3, MEGABYTE, 0, MEGABYTE]
            for version, size in enumerate((0, MEGABYTE, 3)):
                await node.send("w1", "answer", full(version, size), version=version)
            await node.recv("no more")
            assert node.poll("x") is None

    async def check_control_timeout(self, node: Node) -> None:
        large = {"ctrl": "x" * 30_000}  # 48 ms of w3's link
        if node.rank == 0:
            start = node.now()
            pending = [node.spawn(node.send("w3", "ctrl", version=k, meta=large)) for k in range(8)]
            await node.sleep(0)
            await self.assert_raises(
                node, node.send("w3", "ctrl", version=8, meta=large, deadline=0.1), DeadlineExceededError
            )
            assert is_at(node, start + 0.1)
            await node.send("w3", "ctrl", version=9)
            for task in pending:
                await task
            await node.send("w3", "vector", full(1, 5))  # the connections are still usable
        elif node.rank == 2:
            received = [await node.recv("ctrl", "w1") for _ in range(9)]
            assert [message.version for message in received] == [*range(8), 9]
            assert (await node.recv("vector", "w1")).vector.tolist() == [1] * 5

    async def check_broadcast_timeout(self, node: Node) -> None:
        if node.rank == 0:
            start = node.now()
            await node.broadcast(node.peers, "y", full(0), version=0)
            # The link of w2 is free after 0.8 s and that of w3 after 1.6 s, so only w2 gets this message.
            await self.assert_raises(
                node, node.broadcast(node.peers, "y", full(1), version=1, deadline=1.3), DeadlineExceededError
            )
            assert is_at(node, start + 1.3)
            await node.broadcast(node.peers, "y", version=2)
            await node.broadcast(node.peers, "y", full(3), version=3)
        else:
            expected = [0, 1, 2, 3] if node.rank == 1 else [0, 2, 3]
            received = [await node.recv("y", "w1") for _ in expected]
            assert sorted(message.version for message in received) == expected  # the control message may overtake
            assert all((message.vector == message.version).all() for message in received)

    async def check_deadlines(self, node: Node) -> None:
        start = node.now()
        if node.rank == 0:
            await self.check_receive_deadlines(node, start)
        elif node.rank == 1:
            await node.send("w1", "g", version=1)
            await node.send("w1", "g", version=2)
            for version in (3, 1, 2):
                await node.send("w1", "v", version=version)
            await self.assert_raises(node, node.pull("w1", name="large", deadline=0.2), DeadlineExceededError)
            assert is_at(node, start + 0.2), node.now() - start  # before anything was published
            await node.sleep(start + 1.5 - node.now())
            await self.assert_raises(node, node.pull("w1", name="large", deadline=0.3), DeadlineExceededError)
            assert is_at(node, start + 1.8)  # during the 1 MB transfer
            assert (await node.pull("w1", name="small")).vector.tolist() == [5]
            assert (await node.pull("w1", name="large")).vector.tolist() == [6] * MEGABYTE
        else:
            await node.sleep(1)
            await node.send("w1", "g", version=3)
        for operation in (node.recv("x", "w9"), node.send("w9", "x"), node.pull("w9"), node.exchange("w9")):
            error = await self.assert_raises(node, operation, PeerLostError)
            assert isinstance(error, PeerLostError) and error.peer == "w9"

    async def check_receive_deadlines(self, node: Node, start: float) -> None:
        await self.assert_raises(node, node.recv("never", deadline=0), DeadlineExceededError)
        await self.assert_raises(node, node.recv("never", "w2", version=1, deadline=0.25), DeadlineExceededError)
        assert is_at(node, start + 0.25)
        await self.assert_raises(node, node.gather("g", ["w2", "w3"], deadline=0.25), DeadlineExceededError)
        assert is_at(node, start + 0.5)
        first = node.poll("g")  # the timed-out gather requeued its messages in order
        assert first is not None and (first.sender, first.version) == ("w2", 1)
        assert [m.version for m in await node.gather("g", ["w2", "w3"], deadline=5)] == [2, 3]
        assert 1.05 < node.now() - start < 1.1  # sent after 1 s, 50 ms away
        messages = [await node.recv("v", version=1), await node.recv("v", deadline=0)]
        assert [m.version for m in messages] == [1, 3]
        assert node.poll("v", version=3) is None and node.poll("v", "w3") is None
        remaining = node.poll("v", "w2", version=2)
        assert remaining is not None and node.poll("v") is None
        node.publish(full(6), 1, name="large")
        node.publish(full(5, 1), 1, name="small")

    async def check_tasks(self, node: Node) -> None:
        start = node.now()

        async def slow() -> float:
            await node.sleep(2)
            return node.now() - start

        async def fail() -> None:
            await node.sleep(0.5)
            raise KeyError("injected")

        running, failing = node.spawn(slow()), node.spawn(fail())
        blocked, unstarted = node.spawn(node.recv("later")), node.spawn(slow())
        unstarted.cancel()
        await node.sleep(1)
        assert (running.done, failing.done, blocked.done, unstarted.done) == (False, True, False, True)
        assert (await self.assert_raises(node, failing, KeyError)).args == ("injected",)  # the exception is retained
        blocked.cancel()
        for cancelled in (blocked, unstarted):
            try:
                await cancelled
            except BaseException as error:
                assert type(error).__name__ == "CancelledError"
            else:
                raise AssertionError("expected CancelledError")
            assert cancelled.done
        await node.send(node.workers[(node.rank + 1) % 3], "later", version=7)
        assert (await node.recv("later")).version == 7  # the cancelled recv consumed nothing
        assert abs(await running - 2) < 1e-3 and running.done and is_at(node, start + 2)
        running.cancel()  # no effect on a finished task
        assert abs(await running - 2) < 1e-3

    async def check_compute(self, node: Node) -> None:
        step = 0.02 * (1, 1, 2)[node.rank]
        model, start = node.initial_model(), node.now()
        half = await node.gradient(model, batch=8)
        assert is_at(node, start + step / 2)
        same = await node.gradient(model / 2, again=True)
        assert is_at(node, start + step)
        tasks = [node.spawn(node.train(model, steps, batch=4)) for steps in (2, 4)]
        first, _ = await tasks[0], await tasks[1]
        assert is_at(node, start + step + step * 6 / 4)  # serialised, at a quarter of the step time each
        start = node.now()
        resumed = await node.train(model, 2)
        resumed = await node.train(resumed, 3, reset=False)
        restarted = await node.train(resumed, 1)
        assert is_at(node, start + 6 * step)
        np.testing.assert_array_equal(await node.train(model, 0), model)
        np.testing.assert_array_equal(model, node.initial_model())
        for name, vector in (
            ("half", half.vector),
            ("same", same.vector),
            ("first", first),
            ("resumed", resumed),
            ("restarted", restarted),
        ):
            node.log(f"norm of {name}", float(np.linalg.norm(vector.astype(np.float64) - model)))
