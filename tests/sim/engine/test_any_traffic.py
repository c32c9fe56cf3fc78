"""Whatever is sent over whatever network arrives whole, once, in order and not before it can, and runs repeat."""

from __future__ import annotations

from functools import cache
from typing import Any

import numpy as np
from hypothesis import HealthCheck, example, given, settings
from hypothesis import strategies as st

from testbed.api import Algorithm, DeadlinePassed, Node, NoHyper, PeerLost
from testbed.engines.sim.trial import Trial, trial
from testbed.network.model import Channel, Tcp
from testbed.network.presets import star
from testbed.spec.run import Failure, FlowModel, Workload
from testbed.workload.objective import Objective

WORKLOAD = Workload("digits", "softmax", batch=16, lr=0.1)
WORKERS, MESSAGES = 4, 25
HORIZON = 1e6
"""seconds; far more than the slowest of these networks needs."""

ENDLESS = Channel()
channels = st.builds(
    Channel,
    rate=st.sampled_from([None, 8e3, 1e6, 2e7, 1e9]),
    delay=st.sampled_from([0.0, 1e-5, 0.01, 0.3]),
).flatmap(
    lambda one: st.builds(
        lambda queue: one if one.rate is None or queue is None else Channel(one.rate, one.delay, queue),
        st.sampled_from([None, 1514, 20_000, 10**7]),
    )
)
networks = st.lists(st.tuples(channels, channels), min_size=WORKERS, max_size=WORKERS)
tcps = st.builds(Tcp, congestion=st.sampled_from(["cubic", "reno", "bbr"]), slow_start_after_idle=st.booleans())


class Traffic(Algorithm[NoHyper]):
    """Everybody sends numbered messages of any length to anybody, with pauses, and reads whatever comes."""

    async def worker(self, node: Node) -> None:
        reading = node.spawn(self.read(node))
        sent = dict.fromkeys(node.workers, 0)
        for _ in range(MESSAGES):
            peer = node.workers[int(node.rng.integers(WORKERS))]
            sent[peer] += 1
            size = int(node.rng.choice([0, 1, 361, 362, 5_000, 60_000]))
            vector = np.full(size, sent[peer], np.float32)
            deadline = 1e-3 if node.rng.random() < 0.1 else None
            try:
                await node.send(peer, "bulk", vector, version=sent[peer], deadline=deadline)
            except DeadlinePassed:
                node.note("given up", sent[peer], peer)
            except PeerLost:
                node.note("lost", sent[peer], peer)
            if node.rng.random() < 0.3:
                await node.sleep(float(node.rng.choice([0.0, 0.01, 0.5, 20.0])))
        await reading

    async def read(self, node: Node) -> None:
        while True:
            message = await node.recv("bulk")
            assert set(message.vector.tolist()) <= {float(message.version)}
            node.note("read", message.version, message.sender)


class Patient(Traffic):
    """All that lasts to the end of the run, so that who still reads then is in no deadlock."""

    async def worker(self, node: Node) -> None:
        node.spawn(super().worker(node))
        await node.sleep(HORIZON - 1)


@cache
def objective() -> Objective:
    return Objective(WORKLOAD, WORKERS, seed=1)


def traffic(links: list[tuple[Channel, Channel]], seed: int, **changes: Any) -> Trial:
    return trial(
        Patient, horizon=HORIZON, seed=seed, network=star(links), objective=objective(), workload=WORKLOAD, **changes
    )


@settings(max_examples=25, deadline=None, suppress_health_check=[HealthCheck.too_slow])
@example([(ENDLESS, ENDLESS)] * 3 + [(Channel(8e3), ENDLESS)], Tcp(slow_start_after_idle=False), True, 458)
@given(networks, tcps, st.booleans(), st.integers(0, 1000))
def test_every_message_arrives_once_in_order_and_not_before_it_can(
    links: list[tuple[Channel, Channel]], tcp: Tcp, slow_start: bool, seed: int
) -> None:
    left = traffic(links, seed, tcp=tcp, sim=FlowModel(slow_start))
    given_up = {(n["node"], n["peer"], n["value"]) for n in left.notes if n["name"] == "given up"}
    read: dict[tuple[str, str], list[float]] = {}
    for note in left.notes:
        if note["name"] == "read":
            read.setdefault((note["peer"], note["node"]), []).append(note["value"])
    for pair, numbers in read.items():
        assert numbers == sorted(set(numbers)), pair
    arrived = sum(map(len, read.values()))
    assert arrived + len(given_up) == WORKERS * MESSAGES
    delays = {f"w{rank + 1}": (up.delay, down.delay) for rank, (up, down) in enumerate(links)}
    for row in left.messages:
        if row["source"] != row["target"]:
            least = delays[row["source"]][0] + delays[row["target"]][1]
            assert row["arrived"] - row["sent"] >= least - 1e-9


@settings(max_examples=10, deadline=None, suppress_health_check=[HealthCheck.too_slow])
@given(networks, tcps, st.integers(0, 1000), st.floats(0.001, 50.0))
def test_a_death_leaves_nobody_stuck_and_runs_repeat(
    links: list[tuple[Channel, Channel]], tcp: Tcp, seed: int, moment: float
) -> None:
    first, second = (traffic(links, seed, tcp=tcp, failures=(Failure("w2", moment),)) for _ in range(2))
    assert first.messages == second.messages and first.notes == second.notes
    for one in ("w1", "w3", "w4"):  # who lives has read all that they sent each other, once
        for other in ("w1", "w3", "w4"):
            numbers = {
                name: [n["value"] for n in first.notes if (n["name"], n["node"], n["peer"]) == (name, *ends)]
                for name, ends in (("read", (one, other)), ("given up", (other, one)))
            }
            everything = sorted(numbers["read"] + numbers["given up"])
            assert everything == list(range(1, len(everything) + 1))
