"""Tests of the `Node` API on the simulated network, including edge cases."""

import math
from collections.abc import Awaitable, Callable

import numpy as np
import pytest

from testbed.api import (
    Algorithm,
    DeadlineExceededError,
    Message,
    Node,
    NoHyper,
    PeerLostError,
    Vector,
    fake_quantise,
    quantise,
)
from testbed.engines.sim.simulate import DeadlockError
from testbed.engines.sim.trial import Trial, trial
from testbed.network.model import Channel
from testbed.network.presets import star
from testbed.spec.run import Failure, FlowModel, Workload
from tests.support.expected_traffic import count_header_bytes

WorkerFn = Callable[[Node], Awaitable[None]]


def run(body: WorkerFn, workers: int = 3, horizon: float = 30.0, **changes: object) -> Trial:
    """Simulate a run in which every worker executes `body`."""

    class Scenario(Algorithm[NoHyper]):
        async def worker(self, node: Node) -> None:
            await body(node)

    return trial(Scenario, workers=workers, horizon=horizon, **changes)  # type: ignore[arg-type]


def get_notes(result: Trial, name: str) -> list[float]:
    return [row["value"] for row in result.notes if row["name"] == name]


def make_vector(value: float, size: int = 5) -> Vector:
    return np.full(size, value, np.float32)


@pytest.mark.parametrize("size", [0, 1, 2, 7, 1001])
def test_all_reduce_returns_sum_on_all_ranks(size: int) -> None:
    async def body(node: Node) -> None:
        total = await node.all_reduce(node.workers, "sum", np.arange(size, dtype=np.float32) * (node.rank + 1))
        np.testing.assert_array_equal(total, np.arange(size, dtype=np.float32) * 6)
        node.log("done", 1)

    assert get_notes(run(body), "done") == [1, 1, 1]


def test_reduce_scatter_returns_local_shard() -> None:
    async def body(node: Node) -> None:
        part = await node.reduce_scatter(node.workers, "sum", np.arange(7, dtype=np.float32))
        expected = [[0, 3, 6], [9, 12], [15, 18]][node.rank]
        assert part.tolist() == expected
        node.log("done", 1)

    assert get_notes(run(body), "done") == [1, 1, 1]


def test_mix_averages_matching_versions() -> None:
    """Workers in a ring of four average only vectors of the same version, even if a neighbour is ahead."""

    async def body(node: Node) -> None:
        predecessor, successor = (node.workers[(node.rank + offset) % 4] for offset in (-1, 1))
        for version in (1, 2, 3):
            local = make_vector(10 * version + node.rank)
            task = node.spawn(node.mix({predecessor: 0.5, successor: 0.25}, "mix", local, version=version))
            local[:] = 99  # the call copies its input
            ranks = 0.5 * ((node.rank - 1) % 4) + 0.25 * ((node.rank + 1) % 4) + 0.25 * node.rank
            np.testing.assert_array_equal(await task, 10 * version + ranks)
        unmixed = await node.mix({}, "alone", make_vector(7))
        assert unmixed.tolist() == [7] * 5
        node.log("done", 1)

    assert get_notes(run(body, workers=4), "done") == [1] * 4


def test_send_to_self_is_immediate() -> None:
    async def body(node: Node) -> None:
        await node.send(node.name, "note", make_vector(3), meta={"a": [1]})
        message = node.poll("note")
        assert message is not None and message.sender == node.name and message.meta == {"a": [1]}
        assert message.vector.tolist() == [3] * 5 and node.now() == 0
        node.log("done", 1)

    assert get_notes(run(body), "done") == [1, 1, 1]


def test_pull_waits_for_newer_version() -> None:
    async def body(node: Node) -> None:
        if node.rank == 0:
            model = make_vector(1, 5001)
            node.publish(model, 1)
            model[:] = 9  # publish() copies its input
            await node.sleep(1)
            node.publish(make_vector(2, 5001), 2)
        elif node.rank == 1:
            first = await node.pull("w1")
            later = await node.pull("w1", after=first.version)
            assert (first.version, later.version) == (1, 2)
            assert set(first.vector.tolist()) == {1} and set(later.vector.tolist()) == {2}
            assert node.now() > 1
            node.log("done", 1)
        else:
            with pytest.raises(DeadlineExceededError):
                await node.pull("w1", name="nothing", deadline=0.5)
            assert node.now() == 0.5
            node.log("done", 1)

    assert get_notes(run(body), "done") == [1, 1]


@pytest.mark.parametrize("at_once", [False, True])
def test_concurrent_exchanges_terminate_and_preserve_sum(at_once: bool) -> None:
    """Each worker concurrently increments its vector 100 times."""
    models: dict[str, Vector] = {}

    async def step(node: Node) -> None:
        for _ in range(100):
            await node.sleep(float(node.rng.random()) * 0.04)
            models[node.name] += 1

    async def body(node: Node) -> None:
        models[node.name], sent = make_vector(node.rank), make_vector(0)

        def get_vector() -> Vector:
            sent[:] = models[node.name]
            return sent

        def on_message(message: Message) -> None:
            models[node.name] += (message.vector - sent) / 2

        node.on_exchange(get_vector, on_message, at_once=at_once)
        steps = node.spawn(step(node))
        for _ in range(30):
            await node.exchange(node.peers[node.rng.integers(len(node.peers))])
            await node.sleep(float(node.rng.random()) * 0.01)
        await steps
        node.log("done", 1)

    result = run(body, workers=8, horizon=300.0)
    assert get_notes(result, "done") == [1] * 8
    assert float(sum(v.sum() for v in models.values())) == pytest.approx(5 * (28 + 8 * 100), rel=1e-5)


@pytest.mark.parametrize("at_once", [False, True])
def test_exchange_is_sequential_or_full_duplex(at_once: bool) -> None:
    """1 MB takes 0.836 s at 10 Mbit/s including headers, and the RTT is 40 ms."""

    async def body(node: Node) -> None:
        node.on_exchange(lambda: make_vector(node.rank, 250_000), lambda message: None, at_once=at_once)
        if node.rank == 0:
            await node.exchange("w2")  # opens the connections
            start = node.now()
            await node.exchange("w2")
            node.log("seconds", node.now() - start)

    channel = Channel(10e6, 0.010)
    result = run(body, workers=2, network=star([(channel, channel)] * 2), sim=FlowModel(slow_start=False))
    transfer_time = 250_000 * 32 * 1514 / 1448 / 10e6
    assert get_notes(result, "seconds") == [pytest.approx((1 if at_once else 2) * transfer_time + 0.040, abs=1e-3)]


def test_simultaneous_exchanges_are_merged() -> None:
    async def body(node: Node) -> None:
        received: list[float] = []
        node.on_exchange(lambda: make_vector(node.rank), lambda message: received.append(float(message.vector[0])))
        peer = node.peers[0]
        message = await node.exchange(peer)
        assert message.vector.tolist() == [1 - node.rank] * 5
        assert received == [1 - node.rank]
        node.log("done", 1)

    assert get_notes(run(body, workers=2), "done") == [1, 1]


def test_deadlock_lists_blocked_workers() -> None:
    async def body(node: Node) -> None:
        await node.recv("never", node.peers[0])

    with pytest.raises(DeadlockError, match="w1 waits for 'never' from w2; w2 waits for 'never' from w1"):
        run(body, workers=2)


def test_idle_server_is_not_a_deadlock() -> None:
    class IdleServer(Algorithm[NoHyper]):
        roles = ("server",)

        async def server(self, node: Node) -> None:
            while True:
                message = await node.recv("done")
                node.log("received", node.now(), message.sender)

        async def worker(self, node: Node) -> None:
            await node.sleep(1 + node.rank)
            await node.send(node.server, "done")

    result = trial(IdleServer, workers=3, horizon=30.0)
    assert [row["peer"] for row in result.notes] == ["w1", "w2", "w3"]
    assert get_notes(result, "received") == pytest.approx([1.01, 2.01, 3.01], abs=1e-3)  # one link of 10 ms
    assert max(row["time"] for row in result.links) == 30.0  # the run lasts to its horizon


def test_peer_failure_is_detected_after_propagation_delay() -> None:
    async def body(node: Node) -> None:
        if node.rank == 0:
            await node.send("w2", "hello")
            await node.sleep(100)
        elif node.rank == 1:
            await node.recv("hello")
            with pytest.raises(PeerLostError, match="w1"):
                await node.recv("more", "w1")
            assert node.now() == pytest.approx(2 + 0.020)  # two links of 10 ms
            with pytest.raises(PeerLostError):
                await node.send("w1", "ping")
            node.log("done", 1)

    assert get_notes(run(body, workers=2, failures=(Failure("w1", 2.0),)), "done") == [1]


def test_spawn_runs_concurrently_and_returns_result() -> None:
    async def slow(node: Node) -> float:
        await node.sleep(1)
        return node.now()

    async def body(node: Node) -> None:
        task = node.spawn(slow(node))
        await node.sleep(0.5)
        assert not task.done
        assert await task == 1.0 and task.done
        node.log("done", 1)

    assert get_notes(run(body), "done") == [1, 1, 1]


def test_transfer_time_is_latency_plus_transmission_time() -> None:
    async def body(node: Node) -> None:
        if node.rank == 0:
            await node.send("w2", "hello", make_vector(0, 1))  # opens the connection
            await node.sleep(5 - node.now())
            await node.send("w2", "bulk", make_vector(1, 250_000))
        elif node.rank == 1:
            await node.recv("bulk")
            node.log("at", node.now())

    channel = Channel(10e6, 0.010)
    result = run(body, workers=2, network=star([(channel, channel)] * 2), sim=FlowModel(slow_start=False))
    size = next(row["bytes"] for row in result.messages if row["tag"] == "bulk")
    assert get_notes(result, "at") == [pytest.approx(5 + 0.020 + 8 * (size + 66 * -(-size // 1448)) / 10e6, abs=1e-6)]


def test_same_seed_gives_same_records() -> None:
    async def body(node: Node) -> None:
        model = node.initial_model()
        for version in range(5):
            model = await node.train(model, 2)
            await node.send(node.peers[0], "model", model, version=version)

    first, second = run(body), run(body)
    assert first.messages == second.messages and first.spans == second.spans


def test_all_to_all_is_bit_exact() -> None:
    """Quantised data can have the bit pattern of a signalling NaN, which must not be altered."""

    async def body(node: Node) -> None:
        local = [np.full(3 + index, 0x7F800001 + 10 * node.rank + index, "<u4").view("<f4") for index in range(3)]
        task = node.spawn(node.all_to_all(node.workers, "parts", local))
        for part in local:
            part[:] = 0  # the call copies its input
        parts = await task
        assert [part.view("<u4").tolist() for part in parts] == [
            [0x7F800001 + 10 * sender + node.rank] * (3 + node.rank) for sender in range(3)
        ]
        with pytest.raises(ValueError, match="expected 3 parts, one per group member, got 2"):
            await node.all_to_all(node.workers, "too few", local[:2])
        node.log("done", 1)

    assert get_notes(run(body), "done") == [1, 1, 1]


@pytest.mark.parametrize("bits", [1, 2, 4, 8])
def test_quantised_all_reduce_is_consistent_and_bounded(bits: int) -> None:
    size, sums = 10_000, []

    async def body(node: Node) -> None:
        vector = np.random.default_rng(1).normal(size=size).astype(np.float32)
        sums.append(await node.all_reduce(node.workers, "sum", vector, bits=bits))

    result = run(body)
    vector = np.random.default_rng(1).normal(size=size).astype(np.float32)
    assert len({total.tobytes() for total in sums}) == 1
    if bits == 1:
        assert np.array_equal(np.sign(sums[0]), np.sign(vector))
    else:  # the sum's quantisation step is three times that of an input, and both errors may accumulate
        half_step = 3 * np.abs(vector).max() / (2**bits - 2)
        assert np.abs(sums[0] - 3 * vector).max() <= 2 * half_step * (1 + 1e-5)
    # Shards have 3334, 3333 and 3333 elements in four blocks. Each worker scatters two and forwards two in the ring.
    message = {1: 420, 2: 836, 4: 1668, 8: 3336}  # 4 ceil(3334 bits / 32), also for 3333
    payload = [row["bytes"] - count_header_bytes(row["tag"]) for row in result.messages]
    assert payload == [message[bits] + 16] * 12


def test_local_rounding_matches_all_reduce_quantisation() -> None:
    """Error feedback relies on this to compute the exact residual."""

    async def body(node: Node) -> None:
        vector = node.rng.normal(size=5000).astype(np.float32)
        for bits in (1, 2, 4, 8):
            quantised = fake_quantise(vector, bits, members=3)
            expected = await node.all_reduce(node.workers, f"original {bits}", vector, bits=bits)
            actual = await node.all_reduce(node.workers, f"rounded {bits}", quantised, bits=bits)
            assert expected.tobytes() == actual.tobytes() and not np.array_equal(vector, quantised)
        node.log("done", 1)

    assert get_notes(run(body), "done") == [1, 1, 1]


def test_quantised_all_reduce_is_exact_for_representable_values() -> None:
    async def body(node: Node) -> None:
        vector = np.tile(np.array([-7, 0, 1, 7], np.float32), 30)
        total = await node.all_reduce(node.workers, "sum", vector * (node.rank + 1), bits=4)
        np.testing.assert_allclose(total, 6 * vector, rtol=1e-6)
        assert (await node.all_reduce(node.workers, "nothing", make_vector(1, 0), bits=4)).size == 0
        assert (await node.all_reduce(node.workers, "one", make_vector(1, 1), bits=4)).tolist() == [3]
        assert (await node.all_reduce([node.name], "alone", make_vector(2, 1), bits=8)).tolist() == [2]
        node.log("done", 1)

    assert get_notes(run(body), "done") == [1, 1, 1]


def test_quantised_size_scales_with_payload() -> None:
    """The message has 4 bits per element and one scale per 1,024 elements."""

    async def body(node: Node) -> None:
        if node.rank == 0:
            model = node.initial_model()
            node.log("num_params", len(model))
            await node.send("w2", "packed", quantise(model, bits=4))

    result = run(body, workload=Workload("digits", "mlp", 16, 0.1, payload=100e6))
    (size,), (num_params,) = [row["bytes"] for row in result.messages], get_notes(result, "num_params")
    quantised_size = 4 * (math.ceil(num_params / 8) + math.ceil(num_params / 1024))
    assert size - count_header_bytes("packed") == round(quantised_size * 100e6 / (4 * num_params))


def test_gather_some_includes_grace_period_arrivals() -> None:
    """w3, w4 and w2 send at 1, 2 and 5 s, and each message takes 20 ms."""

    async def body(node: Node) -> None:
        if node.rank:
            await node.send("w1", "hello", make_vector(0))  # opens the connections
            await node.sleep({"w3": 1, "w4": 2, "w2": 5}[node.name] - node.now())
            await node.send("w1", "answer", make_vector(1), version=1)
            await node.sleep(10 - node.now())
            await node.send("w1", "answer", make_vector(2), version=2)
            return
        messages = await node.gather_some("answer", node.peers, quorum=1, grace=2.0, version=1)
        assert [message.sender for message in messages] == ["w3", "w4"]
        assert node.now() == pytest.approx(1.02 + 2, abs=1e-3)
        await node.sleep(9 - node.now())
        assert node.poll("answer") is None  # the late message from w2 was dropped
        messages = await node.gather_some("answer", ["w4", "w3", "w2"], quorum=1, grace=100.0, version=2)
        assert [message.sender for message in messages] == ["w4", "w3", "w2"]
        assert node.now() == pytest.approx(10.02, abs=1e-3)  # returns early once all have replied
        node.log("done", 1)

    assert get_notes(run(body, workers=4), "done") == [1]


def test_gather_some_accepts_callable_grace() -> None:
    async def body(node: Node) -> None:
        if node.rank:
            await node.sleep(node.rank)
            await node.send("w1", "answer", make_vector(1), version=1)
            return
        messages = await node.gather_some("answer", node.peers, quorum=2, version=1, grace=lambda: 3.5 - node.now())
        assert [message.sender for message in messages] == ["w2", "w3", "w4"] and node.now() == pytest.approx(
            3.5, abs=1e-3
        )
        node.log("done", 1)

    assert get_notes(run(body, workers=5), "done") == [1]


def test_gather_some_tolerates_failures_while_quorum_is_reachable() -> None:
    async def body(node: Node) -> None:
        if node.rank:
            await node.send("w1", "hello")
            await node.sleep(node.rank)
            await node.send("w1", "answer", make_vector(1), version=1)
            return
        with pytest.raises(DeadlineExceededError):
            await node.gather_some("answer", node.peers, quorum=2, version=1, deadline=1.5)
        with pytest.raises(PeerLostError, match="w4"):  # w4 fails at 2.5 s
            await node.gather_some("answer", node.peers, quorum=3, version=1)
        assert node.now() == pytest.approx(2.52, abs=1e-3)
        messages = await node.gather_some("answer", node.peers, quorum=1, grace=100.0, version=1, deadline=200.0)
        assert [message.sender for message in messages] == ["w2", "w3"]  # the failed calls consumed no messages
        assert node.now() == pytest.approx(2.52, abs=1e-3)
        with pytest.raises(ValueError, match=r"invalid quorum: expected 1 to 3 .*, got 4"):
            await node.gather_some("answer", node.peers, quorum=4, version=1)
        with pytest.raises(PeerLostError, match="no such node"):
            await node.gather_some("answer", ["w2", "w9"], quorum=1, version=1)
        node.log("done", 1)

    assert get_notes(run(body, workers=4, failures=(Failure("w4", 2.5),)), "done") == [1]


def test_infinite_grace_waits_for_all_live_peers() -> None:
    async def body(node: Node) -> None:
        if node.rank:
            await node.send("w1", "hello")
            await node.sleep(node.rank)
            await node.send("w1", "answer", version=1)
            return
        messages = await node.gather_some("answer", node.peers, quorum=1, grace=math.inf, version=1)
        assert [message.sender for message in messages] == ["w2", "w3"]
        assert node.now() == pytest.approx(2.52, abs=1e-3)  # when the failure of w4 is detected
        node.log("done", 1)

    assert get_notes(run(body, workers=4, failures=(Failure("w4", 2.5),)), "done") == [1]


def test_quantised_all_reduce_fails_on_all_ranks_after_peer_failure() -> None:
    """Every rank receives from every other, so no deadline is needed. Survivors continue with a new tag."""

    async def body(node: Node) -> None:
        await node.all_to_all(node.workers, "hello", [make_vector(1)] * 4)
        if node.rank == 3:
            await node.sleep(100)
        with pytest.raises(PeerLostError, match="w4"):
            await node.all_reduce(node.workers, "sum", make_vector(1, 5000), bits=4)
        assert node.now() == pytest.approx(2.02, abs=1e-3)
        total = await node.all_reduce(node.workers[:3], "sum of three", make_vector(1, 5000), bits=4)
        assert set(total.tolist()) == {3}
        if node.rank < 2:  # rank 2 does not participate
            with pytest.raises(DeadlineExceededError, match="collective 'late'"):
                await node.all_to_all(node.workers[:3], "late", [make_vector(1)] * 3, deadline=1.0)
        node.log("done", 1)

    assert get_notes(run(body, workers=4, failures=(Failure("w4", 2.0),)), "done") == [1, 1, 1]


def test_deadline_truncates_grace_period() -> None:
    async def body(node: Node) -> None:
        if node.rank < 2:
            await node.send("w1", "answer", version=1)
        if node.rank == 0:
            messages = await node.gather_some("answer", node.workers, quorum=1, grace=100.0, version=1, deadline=2.0)
            assert [message.sender for message in messages] == ["w1", "w2"] and node.now() == 2.0
            node.log("done", 1)

    assert get_notes(run(body), "done") == [1]
