"""Every verb of a node on the simulated network, with the awkward cases."""

from __future__ import annotations

import math
from collections.abc import Awaitable, Callable

import numpy as np
import pytest

from testbed.api import Algorithm, DeadlinePassed, Message, Node, NoHyper, PeerLost, Vector, packed, rounded
from testbed.engines.sim.simulate import Deadlock
from testbed.engines.sim.trial import Trial, trial
from testbed.network.model import Channel
from testbed.network.presets import star
from testbed.spec.run import Failure, FlowModel, Workload
from tests.sim.payload import head

Act = Callable[[Node], Awaitable[None]]


def run(act: Act, workers: int = 3, horizon: float = 30.0, **changes: object) -> Trial:
    """A run in which every worker does the same."""

    class Scene(Algorithm[NoHyper]):
        async def worker(self, node: Node) -> None:
            await act(node)

    return trial(Scene, workers=workers, horizon=horizon, **changes)  # type: ignore[arg-type]


def values(left: Trial, name: str) -> list[float]:
    return [row["value"] for row in left.notes if row["name"] == name]


def filled(value: float, size: int = 5) -> Vector:
    return np.full(size, value, np.float32)


@pytest.mark.parametrize("size", [0, 1, 2, 7, 1001])
def test_all_reduce_gives_the_sum_to_everyone(size: int) -> None:
    async def act(node: Node) -> None:
        total = await node.all_reduce(node.workers, "sum", np.arange(size, dtype=np.float32) * (node.rank + 1))
        np.testing.assert_array_equal(total, np.arange(size, dtype=np.float32) * 6)
        node.note("done", 1)

    assert values(run(act), "done") == [1, 1, 1]


def test_reduce_scatter_gives_each_member_its_part() -> None:
    async def act(node: Node) -> None:
        part = await node.reduce_scatter(node.workers, "sum", np.arange(7, dtype=np.float32))
        expected = [[0, 3, 6], [9, 12], [15, 18]][node.rank]
        assert part.tolist() == expected
        node.note("done", 1)

    assert values(run(act), "done") == [1, 1, 1]


def test_an_average_with_neighbours_takes_those_of_its_version() -> None:
    """In a ring of four, of which w1 is two versions ahead: who has mixed 1 can only wait for 2."""

    async def act(node: Node) -> None:
        before, after = (node.workers[(node.rank + way) % 4] for way in (-1, 1))
        for version in (1, 2, 3):
            mine = filled(10 * version + node.rank)
            mixing = node.spawn(node.mix({before: 0.5, after: 0.25}, "mix", mine, version=version))
            mine[:] = 99  # the call has its own copy
            ranks = 0.5 * ((node.rank - 1) % 4) + 0.25 * ((node.rank + 1) % 4) + 0.25 * node.rank
            np.testing.assert_array_equal(await mixing, 10 * version + ranks)
        alone = await node.mix({}, "alone", filled(7))
        assert alone.tolist() == [7] * 5
        node.note("done", 1)

    assert values(run(act, workers=4), "done") == [1] * 4


def test_a_message_to_oneself_is_there_at_once() -> None:
    async def act(node: Node) -> None:
        await node.send(node.name, "note", filled(3), meta={"a": [1]})
        message = node.poll("note")
        assert message is not None and message.sender == node.name and message.meta == {"a": [1]}
        assert message.vector.tolist() == [3] * 5 and node.now() == 0
        node.note("done", 1)

    assert values(run(act), "done") == [1, 1, 1]


def test_a_pull_waits_for_a_later_version_and_sees_it_whole() -> None:
    async def act(node: Node) -> None:
        if node.rank == 0:
            model = filled(1, 5001)
            node.publish(model, 1)
            model[:] = 9  # the snapshot is the publisher's no more
            await node.sleep(1)
            node.publish(filled(2, 5001), 2)
        elif node.rank == 1:
            first = await node.pull("w1")
            later = await node.pull("w1", after=first.version)
            assert (first.version, later.version) == (1, 2)
            assert set(first.vector.tolist()) == {1} and set(later.vector.tolist()) == {2}
            assert node.now() > 1
            node.note("done", 1)
        else:
            with pytest.raises(DeadlinePassed):
                await node.pull("w1", name="nothing", deadline=0.5)
            assert node.now() == 0.5
            node.note("done", 1)

    assert values(run(act), "done") == [1, 1]


@pytest.mark.parametrize("at_once", [False, True])
def test_exchanges_of_everyone_with_everyone_end_and_keep_the_sum(at_once: bool) -> None:
    """Also while everybody takes steps of its own: each adds 1 a hundred times."""
    held: dict[str, Vector] = {}

    async def step(node: Node) -> None:
        for _ in range(100):
            await node.sleep(float(node.rng.random()) * 0.04)
            held[node.name] += 1

    async def act(node: Node) -> None:
        held[node.name], given = filled(node.rank), filled(0)

        def give() -> Vector:
            given[:] = held[node.name]
            return given

        def take(message: Message) -> None:
            held[node.name] += (message.vector - given) / 2

        node.on_exchange(give, take, at_once=at_once)
        steps = node.spawn(step(node))
        for _ in range(30):
            await node.exchange(node.peers[node.rng.integers(len(node.peers))])
            await node.sleep(float(node.rng.random()) * 0.01)
        await steps
        node.note("done", 1)

    left = run(act, workers=8, horizon=300.0)
    assert values(left, "done") == [1] * 8
    assert float(sum(v.sum() for v in held.values())) == pytest.approx(5 * (28 + 8 * 100), rel=1e-5)


@pytest.mark.parametrize("at_once", [False, True])
def test_vectors_of_an_exchange_travel_in_turn_or_at_once(at_once: bool) -> None:
    """1 MB takes 0.836 s at 10 Mbit/s with headers, and there and back are 40 ms."""

    async def act(node: Node) -> None:
        node.on_exchange(lambda: filled(node.rank, 250_000), lambda message: None, at_once=at_once)
        if node.rank == 0:
            await node.exchange("w2")  # opens the connections
            begun = node.now()
            await node.exchange("w2")
            node.note("seconds", node.now() - begun)

    channel = Channel(10e6, 0.010)
    left = run(act, workers=2, network=star([(channel, channel)] * 2), sim=FlowModel(slow_start=False))
    one = 250_000 * 32 * 1514 / 1448 / 10e6
    assert values(left, "seconds") == [pytest.approx((1 if at_once else 2) * one + 0.040, abs=1e-3)]


def test_two_exchanges_that_cross_are_one() -> None:
    async def act(node: Node) -> None:
        taken: list[float] = []
        node.on_exchange(lambda: filled(node.rank), lambda message: taken.append(float(message.vector[0])))
        other = node.peers[0]
        message = await node.exchange(other)
        assert message.vector.tolist() == [1 - node.rank] * 5
        assert taken == [1 - node.rank]
        node.note("done", 1)

    assert values(run(act, workers=2), "done") == [1, 1]


def test_who_waits_for_whom_is_named_in_a_deadlock() -> None:
    async def act(node: Node) -> None:
        await node.recv("never", node.peers[0])

    with pytest.raises(Deadlock, match="w1 waits for 'never' from w2; w2 waits for 'never' from w1"):
        run(act, workers=2)


def test_a_server_that_waits_when_all_workers_are_done_is_no_deadlock() -> None:
    class Served(Algorithm[NoHyper]):
        roles = ("server",)

        async def server(self, node: Node) -> None:
            while True:
                message = await node.recv("done")
                node.note("heard", node.now(), message.sender)

        async def worker(self, node: Node) -> None:
            await node.sleep(1 + node.rank)
            await node.send(node.server, "done")

    left = trial(Served, workers=3, horizon=30.0)
    assert [row["peer"] for row in left.notes] == ["w1", "w2", "w3"]
    assert values(left, "heard") == pytest.approx([1.01, 2.01, 3.01], abs=1e-3)  # one link of 10 ms
    assert max(row["time"] for row in left.links) == 30.0  # the run lasts to its horizon


def test_a_peer_that_dies_is_named_after_the_way_of_its_reset() -> None:
    async def act(node: Node) -> None:
        if node.rank == 0:
            await node.send("w2", "hello")
            await node.sleep(100)
        elif node.rank == 1:
            await node.recv("hello")
            with pytest.raises(PeerLost, match="w1"):
                await node.recv("more", "w1")
            assert node.now() == pytest.approx(2 + 0.020)  # two links of 10 ms
            with pytest.raises(PeerLost):
                await node.send("w1", "anybody?")
            node.note("done", 1)

    assert values(run(act, workers=2, failures=(Failure("w1", 2.0),)), "done") == [1]


def test_what_was_spawned_runs_beside_and_gives_its_result() -> None:
    async def slow(node: Node) -> float:
        await node.sleep(1)
        return node.now()

    async def act(node: Node) -> None:
        activity = node.spawn(slow(node))
        await node.sleep(0.5)
        assert not activity.done
        assert await activity == 1.0 and activity.done
        node.note("done", 1)

    assert values(run(act), "done") == [1, 1, 1]


def test_a_transfer_alone_takes_latency_and_bytes_by_rate() -> None:
    async def act(node: Node) -> None:
        if node.rank == 0:
            await node.send("w2", "hello", filled(0, 1))  # opens the connection
            await node.sleep(5 - node.now())
            await node.send("w2", "bulk", filled(1, 250_000))
        elif node.rank == 1:
            await node.recv("bulk")
            node.note("at", node.now())

    channel = Channel(10e6, 0.010)
    left = run(act, workers=2, network=star([(channel, channel)] * 2), sim=FlowModel(slow_start=False))
    size = next(row["bytes"] for row in left.messages if row["tag"] == "bulk")
    assert values(left, "at") == [pytest.approx(5 + 0.020 + size * 8 * 1514 / 1448 / 10e6, abs=1e-6)]


def test_the_same_seed_gives_the_same_rows() -> None:
    async def act(node: Node) -> None:
        model = node.initial_model()
        for version in range(5):
            model = await node.train(model, 2)
            await node.send(node.peers[0], "model", model, version=version)

    first, second = run(act), run(act)
    assert first.messages == second.messages and first.spans == second.spans


def test_everybody_gets_its_part_of_everybody() -> None:
    """Bit for bit: a packed vector may look like a NaN that a processor would change."""

    async def act(node: Node) -> None:
        mine = [np.full(3 + place, 0x7F800001 + 10 * node.rank + place, "<u4").view("<f4") for place in range(3)]
        going = node.spawn(node.all_to_all(node.workers, "parts", mine))
        for part in mine:
            part[:] = 0  # the call has its own copy
        parts = await going
        assert [part.view("<u4").tolist() for part in parts] == [
            [0x7F800001 + 10 * sender + node.rank] * (3 + node.rank) for sender in range(3)
        ]
        with pytest.raises(ValueError, match="2 parts for a group of 3"):
            await node.all_to_all(node.workers, "too few", mine[:2])
        node.note("done", 1)

    assert values(run(act), "done") == [1, 1, 1]


@pytest.mark.parametrize("bits", [1, 2, 4, 8])
def test_a_rounded_sum_is_the_same_for_all_and_off_by_half_a_bin_per_rounding(bits: int) -> None:
    size, sums = 10_000, []

    async def act(node: Node) -> None:
        vector = np.random.default_rng(1).normal(size=size).astype(np.float32)
        sums.append(await node.all_reduce(node.workers, "sum", vector, bits=bits))

    left = run(act)
    vector = np.random.default_rng(1).normal(size=size).astype(np.float32)
    assert len({total.tobytes() for total in sums}) == 1
    if bits == 1:
        assert np.array_equal(np.sign(sums[0]), np.sign(vector))
    else:  # half a bin of the sum is three times that of a vector, and both roundings may add up
        half = 3 * np.abs(vector).max() / (2**bits - 2)
        assert np.abs(sums[0] - 3 * vector).max() <= 2 * half * (1 + 1e-5)
    # 3334, 3333 and 3333 numbers, each in four blocks: two leave to their owners, and two are passed on in the ring
    message = {1: 420, 2: 836, 4: 1668, 8: 3336}  # 4 ceil(3334 bits / 32), also for 3333
    payload = [row["bytes"] - head(row["tag"]) for row in left.messages]
    assert payload == [message[bits] + 16] * 12


def test_what_is_said_to_arrive_is_what_arrives() -> None:
    """So that error feedback keeps all that the others have not got."""

    async def act(node: Node) -> None:
        vector = node.rng.normal(size=5000).astype(np.float32)
        for bits in (1, 2, 4, 8):
            arriving = rounded(vector, bits, members=3)
            one = await node.all_reduce(node.workers, f"whole {bits}", vector, bits=bits)
            other = await node.all_reduce(node.workers, f"rounded {bits}", arriving, bits=bits)
            assert one.tobytes() == other.tobytes() and not np.array_equal(vector, arriving)
        node.note("done", 1)

    assert values(run(act), "done") == [1, 1, 1]


def test_what_a_few_bits_can_hold_is_summed_exactly() -> None:
    async def act(node: Node) -> None:
        vector = np.tile(np.array([-7, 0, 1, 7], np.float32), 30)
        total = await node.all_reduce(node.workers, "sum", vector * (node.rank + 1), bits=4)
        np.testing.assert_allclose(total, 6 * vector, rtol=1e-6)
        assert (await node.all_reduce(node.workers, "nothing", filled(1, 0), bits=4)).size == 0
        assert (await node.all_reduce(node.workers, "one", filled(1, 1), bits=4)).tolist() == [3]
        assert (await node.all_reduce([node.name], "alone", filled(2, 1), bits=8)).tolist() == [2]
        node.note("done", 1)

    assert values(run(act), "done") == [1, 1, 1]


def test_packed_numbers_weigh_as_much_of_the_payload_as_of_the_model() -> None:
    """4 bits of 32, and a scale for each 1,024 numbers."""

    async def act(node: Node) -> None:
        if node.rank == 0:
            model = node.initial_model()
            node.note("numbers", len(model))
            await node.send("w2", "packed", packed(model, bits=4))

    left = run(act, workload=Workload("digits", "mlp", 16, 0.1, payload=100e6))
    (size,), (numbers,) = [row["bytes"] for row in left.messages], values(left, "numbers")
    own = 4 * (math.ceil(numbers / 8) + math.ceil(numbers / 1024))
    assert size - head("packed") == round(own * 100e6 / (4 * numbers))


def test_a_quorum_is_enough_and_who_comes_in_the_grace_still_counts() -> None:
    """Two links of 10 ms: what w3, w4 and w2 send after 1, 2 and 5 s is there 20 ms later."""

    async def act(node: Node) -> None:
        if node.rank:
            await node.send("w1", "hello", filled(0))  # opens the connections
            await node.sleep({"w3": 1, "w4": 2, "w2": 5}[node.name] - node.now())
            await node.send("w1", "answer", filled(1), version=1)
            await node.sleep(10 - node.now())
            await node.send("w1", "answer", filled(2), version=2)
            return
        came = await node.gather_some("answer", node.peers, quorum=1, grace=2.0, version=1)
        assert [message.sender for message in came] == ["w3", "w4"]
        assert node.now() == pytest.approx(1.02 + 2, abs=1e-3)
        await node.sleep(9 - node.now())
        assert node.poll("answer") is None  # that of w2 was dropped
        came = await node.gather_some("answer", ["w4", "w3", "w2"], quorum=1, grace=100.0, version=2)
        assert [message.sender for message in came] == ["w4", "w3", "w2"]
        assert node.now() == pytest.approx(10.02, abs=1e-3)  # nobody is left to wait for
        node.note("done", 1)

    assert values(run(act, workers=4), "done") == [1]


def test_the_grace_may_depend_on_when_the_quorum_was_there() -> None:
    async def act(node: Node) -> None:
        if node.rank:
            await node.sleep(node.rank)
            await node.send("w1", "answer", filled(1), version=1)
            return
        came = await node.gather_some("answer", node.peers, quorum=2, version=1, grace=lambda: 3.5 - node.now())
        assert [message.sender for message in came] == ["w2", "w3", "w4"] and node.now() == pytest.approx(3.5, abs=1e-3)
        node.note("done", 1)

    assert values(run(act, workers=5), "done") == [1]


def test_the_dead_hold_up_nobody_as_long_as_a_quorum_is_left() -> None:
    async def act(node: Node) -> None:
        if node.rank:
            await node.send("w1", "hello")
            await node.sleep(node.rank)
            await node.send("w1", "answer", filled(1), version=1)
            return
        with pytest.raises(DeadlinePassed):
            await node.gather_some("answer", node.peers, quorum=2, version=1, deadline=1.5)
        with pytest.raises(PeerLost, match="w4"):  # which dies after 2.5 s
            await node.gather_some("answer", node.peers, quorum=3, version=1)
        assert node.now() == pytest.approx(2.52, abs=1e-3)
        came = await node.gather_some("answer", node.peers, quorum=1, grace=100.0, version=1, deadline=200.0)
        assert [message.sender for message in came] == ["w2", "w3"]  # which both had stayed unread
        assert node.now() == pytest.approx(2.52, abs=1e-3)
        with pytest.raises(ValueError, match="3 senders cannot make a quorum of 4"):
            await node.gather_some("answer", node.peers, quorum=4, version=1)
        with pytest.raises(PeerLost, match="no such node"):
            await node.gather_some("answer", ["w2", "w9"], quorum=1, version=1)
        node.note("done", 1)

    assert values(run(act, workers=4, failures=(Failure("w4", 2.5),)), "done") == [1]


def test_an_endless_grace_waits_for_all_who_live() -> None:
    async def act(node: Node) -> None:
        if node.rank:
            await node.send("w1", "hello")
            await node.sleep(node.rank)
            await node.send("w1", "answer", version=1)
            return
        came = await node.gather_some("answer", node.peers, quorum=1, grace=math.inf, version=1)
        assert [message.sender for message in came] == ["w2", "w3"]
        assert node.now() == pytest.approx(2.52, abs=1e-3)  # w4 has died
        node.note("done", 1)

    assert values(run(act, workers=4, failures=(Failure("w4", 2.5),)), "done") == [1]


def test_a_rounded_sum_ends_for_all_when_a_member_dies() -> None:
    """Each waits for each, so nobody has to set a deadline; those who are left go on under another tag."""

    async def act(node: Node) -> None:
        await node.all_to_all(node.workers, "hello", [filled(1)] * 4)
        if node.rank == 3:
            await node.sleep(100)
        with pytest.raises(PeerLost, match="w4"):
            await node.all_reduce(node.workers, "sum", filled(1, 5000), bits=4)
        assert node.now() == pytest.approx(2.02, abs=1e-3)
        total = await node.all_reduce(node.workers[:3], "sum of three", filled(1, 5000), bits=4)
        assert set(total.tolist()) == {3}
        if node.rank < 2:  # the third one does not take part
            with pytest.raises(DeadlinePassed, match="the group's 'late'"):
                await node.all_to_all(node.workers[:3], "late", [filled(1)] * 3, deadline=1.0)
        node.note("done", 1)

    assert values(run(act, workers=4, failures=(Failure("w4", 2.0),)), "done") == [1, 1, 1]


def test_a_deadline_ends_the_grace() -> None:
    async def act(node: Node) -> None:
        if node.rank < 2:
            await node.send("w1", "answer", version=1)
        if node.rank == 0:
            came = await node.gather_some("answer", node.workers, quorum=1, grace=100.0, version=1, deadline=2.0)
            assert [message.sender for message in came] == ["w1", "w2"] and node.now() == 2.0
            node.note("done", 1)

    assert values(run(act), "done") == [1]
