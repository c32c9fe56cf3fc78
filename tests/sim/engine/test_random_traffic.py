"""Property-based tests of message integrity, ordering, latency bounds and determinism on random networks."""

from functools import cache
from typing import Any

import numpy as np
import pytest
from hypothesis import HealthCheck, example, given, settings
from hypothesis import strategies as st

from testbed.api import Algorithm, DeadlineExceededError, Node, NoHyper, PeerLostError
from testbed.engines.sim.trial import Trial, trial
from testbed.network.model import Channel, Tcp
from testbed.network.presets import star
from testbed.spec.run import Failure, FlowModel, Workload
from testbed.workload.objective import Objective

pytestmark = pytest.mark.exhaustive

WORKLOAD = Workload("digits", "softmax", batch_size=16, lr=0.1)
WORKERS, MESSAGES = 4, 25
HORIZON = 1e6
"""Duration in seconds, far more than the slowest network needs."""

UNSHAPED = Channel()
channels = st.builds(
    Channel,
    rate=st.sampled_from([None, 8e3, 1e6, 2e7, 1e9]),
    delay=st.sampled_from([0.0, 1e-5, 0.01, 0.3]),
).flatmap(
    lambda channel: st.builds(
        lambda queue: channel if channel.rate is None or queue is None else Channel(channel.rate, channel.delay, queue),
        st.sampled_from([None, 1514, 20_000, 10**7]),
    )
)
networks = st.lists(st.tuples(channels, channels), min_size=WORKERS, max_size=WORKERS)
tcp_settings = st.builds(Tcp, congestion=st.sampled_from(["cubic", "reno", "bbr"]), slow_start_after_idle=st.booleans())


class RandomTraffic(Algorithm[NoHyper]):
    """Workers that send numbered messages of random size to random peers, with random pauses."""

    async def worker(self, node: Node) -> None:
        reader = node.spawn(self.read(node))
        sent = dict.fromkeys(node.workers, 0)
        for _ in range(MESSAGES):
            peer = node.workers[int(node.rng.integers(WORKERS))]
            sent[peer] += 1
            size = int(node.rng.choice([0, 1, 361, 362, 5_000, 60_000]))
            vector = np.full(size, sent[peer], np.float32)
            deadline = 1e-3 if node.rng.random() < 0.1 else None
            try:
                await node.send(peer, "bulk", vector, version=sent[peer], deadline=deadline)
            except DeadlineExceededError:
                node.log("timed out", sent[peer], peer)
            except PeerLostError:
                node.log("lost", sent[peer], peer)
            if node.rng.random() < 0.3:
                await node.sleep(float(node.rng.choice([0.0, 0.01, 0.5, 20.0])))
        await reader

    async def read(self, node: Node) -> None:
        while True:
            message = await node.recv("bulk")
            assert set(message.vector.tolist()) <= {float(message.version)}
            node.log("read", message.version, message.sender)


class KeepAliveTraffic(RandomTraffic):
    """Random traffic with a timer pending until the horizon, so that idle receivers do not count as deadlocked."""

    async def worker(self, node: Node) -> None:
        node.spawn(super().worker(node))
        await node.sleep(HORIZON - 1)


@cache
def objective() -> Objective:
    return Objective(WORKLOAD, WORKERS, seed=1)


def run_traffic(links: list[tuple[Channel, Channel]], seed: int, **changes: Any) -> Trial:
    return trial(
        KeepAliveTraffic,
        horizon=HORIZON,
        seed=seed,
        network=star(links),
        objective=objective(),
        workload=WORKLOAD,
        **changes,
    )


@settings(max_examples=25, deadline=None, suppress_health_check=[HealthCheck.too_slow])
@example([(UNSHAPED, UNSHAPED)] * 3 + [(Channel(8e3), UNSHAPED)], Tcp(slow_start_after_idle=False), True, 458)
@given(networks, tcp_settings, st.booleans(), st.integers(0, 1000))
def test_delivers_exactly_once_in_order_after_propagation_delay(
    links: list[tuple[Channel, Channel]], tcp: Tcp, slow_start: bool, seed: int
) -> None:
    result = run_traffic(links, seed, tcp=tcp, sim=FlowModel(slow_start))
    timed_out = {(n["node"], n["peer"], n["value"]) for n in result.notes if n["name"] == "timed out"}
    read: dict[tuple[str, str], list[float]] = {}
    for note in result.notes:
        if note["name"] == "read":
            read.setdefault((note["peer"], note["node"]), []).append(note["value"])
    for pair, versions in read.items():
        assert versions == sorted(set(versions)), pair
    arrived = sum(map(len, read.values()))
    assert arrived + len(timed_out) == WORKERS * MESSAGES
    delays = {f"w{rank + 1}": (up.delay, down.delay) for rank, (up, down) in enumerate(links)}
    for row in result.messages:
        if row["source"] != row["target"]:
            min_delay = delays[row["source"]][0] + delays[row["target"]][1]
            assert row["arrived"] - row["sent"] >= min_delay - 1e-9


@settings(max_examples=10, deadline=None, suppress_health_check=[HealthCheck.too_slow])
@given(networks, tcp_settings, st.integers(0, 1000), st.floats(0.001, 50.0))
def test_node_failure_is_deterministic_and_does_not_block_survivors(
    links: list[tuple[Channel, Channel]], tcp: Tcp, seed: int, failure_time: float
) -> None:
    first, second = (run_traffic(links, seed, tcp=tcp, failures=(Failure("w2", failure_time),)) for _ in range(2))
    assert first.messages == second.messages and first.notes == second.notes
    for receiver in ("w1", "w3", "w4"):  # survivors receive each other's messages exactly once
        for sender in ("w1", "w3", "w4"):
            versions = {
                name: [n["value"] for n in first.notes if (n["name"], n["node"], n["peer"]) == (name, *pair)]
                for name, pair in (("read", (receiver, sender)), ("timed out", (sender, receiver)))
            }
            all_versions = sorted(versions["read"] + versions["timed out"])
            assert all_versions == list(range(1, len(all_versions) + 1))
