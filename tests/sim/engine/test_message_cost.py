"""The fixed cost of a message under failures and scaling. Workers are 20 ms apart, and a message costs 1 s."""

from collections.abc import Awaitable, Callable
from dataclasses import replace
from typing import Any

import pytest

from testbed.api import Algorithm, Node, NoHyper, PeerLostError
from testbed.engines.sim.trial import Trial, trial
from testbed.network.model import Channel, Network, Processing
from testbed.network.scaling import scale_network
from testbed.spec.run import Compute, Failure
from tests.support.small_runs import star

COST, LATENCY = 1.0, 0.020


def make_network() -> Network:
    network = star(*[Channel(1e9, LATENCY / 2)] * 2)
    return replace(network, sites=tuple(replace(site, processing=Processing(None, COST)) for site in network.sites))


def run(body: Callable[[Node], Awaitable[None]], **changes: Any) -> Trial:
    """Simulate a run in which w1 opens a connection to w2, and executes `body` at 2 s."""

    class Scenario(Algorithm[NoHyper]):
        fault_tolerance = "rejoin"

        async def worker(self, node: Node) -> None:
            if node.rank == 0 and not node.restarted:
                await node.send("w2", "hello")
                await node.sleep(2 - node.now())
                await body(node)
            await node.sleep(100)

    return trial(Scenario, workers=2, **{"network": make_network()} | changes)


async def send(node: Node) -> None:
    try:
        await node.send("w2", "data")
    except PeerLostError:
        node.log("lost", node.is_alive("w2"))


def list_arrivals(result: Trial) -> list[float]:
    return [row["arrived"] for row in result.messages if row["tag"] == "data"]


def test_cost_is_not_scaled_or_slowed_down() -> None:
    result = run(send, network=scale_network(make_network(), 0.1), compute=Compute(0.02, (3.0, 3.0)))
    assert list_arrivals(result) == [pytest.approx(2 + COST + LATENCY, abs=1e-4)]


def test_crash_discards_waiting_message_and_clean_up_takes_no_time() -> None:
    async def body(node: Node) -> None:
        try:
            await node.send("w2", "data")
        finally:
            await node.send("w2", "data")

    result = run(body, failures=(Failure("w1", 2.5, 0.1),))
    assert list_arrivals(result) == []
    assert max(row["end"] for row in result.spans if row["start"] <= 2.5 and row["node"] == "w1") == 2.5


def test_paused_node_sends_when_it_resumes() -> None:
    result = run(send, failures=(Failure("w1", 2.5, 2.0, "pause"),))
    assert list_arrivals(result) == [pytest.approx(4.5 + LATENCY, abs=1e-4)]


@pytest.mark.parametrize("duration", [None, 0.1])
def test_send_fails_if_peer_crashes_meanwhile(duration: float | None) -> None:
    result = run(send, failures=(Failure("w2", 2.2, duration),))
    assert list_arrivals(result) == []
    assert [(row["time"], row["value"]) for row in result.notes if row["name"] == "lost"] == [(3, bool(duration))]


def test_heartbeats_and_restart_announcements_are_free() -> None:
    pause = Failure("w2", 0.001, 0.001, "pause")  # starts the heartbeats
    failures = (pause, Failure("w2", 5.0, 0.1), Failure("w2", 9.9, None, "silent"))
    result = run(send, failures=failures, failure_timeout=0.5)
    control = [row for row in result.messages if row["tag"].startswith("\0")]
    assert {row["tag"] for row in control} == {"\0ping", "\0pong", "\0join"}
    assert max(row["arrived"] - row["sent"] for row in control) < 4 * LATENCY  # including a handshake
