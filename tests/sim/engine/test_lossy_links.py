"""Analytic tests of simulated transfers under random packet loss."""

import numpy as np
import pytest

from testbed.api import Algorithm, Node, NoHyper
from testbed.engines.sim.flow.tcp.losses import TICK
from testbed.engines.sim.trial import trial
from testbed.network.dynamics import Event
from testbed.network.model import Channel, Network, Tcp
from testbed.network.presets import star
from testbed.spec.run import FlowModel
from tests.support.segments import make_segments

DELAY = 0.010
"""One-way delay between the two workers, in seconds."""


def build_network(loss: float, rate: float = 100e6) -> Network:
    """Build a two-worker network with packet loss only on the uplink of w1."""
    up, down = Channel(rate, DELAY / 2, loss=loss), Channel(rate, DELAY / 2)
    return star([(up, down), (down, down)])


class PeriodicSender(Algorithm[NoHyper]):
    """One message per second from w1 to w2."""

    segments, messages = 0, 1000

    async def worker(self, node: Node) -> None:
        for index in range(self.messages if node.rank == 0 else 0):
            await node.sleep(index + 1 - node.now())
            segments = self.segments if index else min(1, self.segments)
            await node.send("w2", "message", make_segments(segments) if segments else None)


def measure_latency(network: Network, segments: int = 0, messages: int = 1000, **settings: object) -> np.ndarray:
    """Return the latency of each message except the first, which opens the connection."""
    algorithm = type("PeriodicSender", (PeriodicSender,), {"segments": segments, "messages": messages + 1})
    result = trial(algorithm, horizon=messages + 100.0, network=network, **settings)
    return np.array([row["arrived"] - row["sent"] for row in result.messages if row["tag"] == "message"][1:])


@pytest.mark.parametrize(("model", "tolerance"), [("flow", 1e-4), ("packet", TICK)])
def test_lost_single_segment_waits_for_rto(model: str, tolerance: float) -> None:
    """At 5% loss, about 100 of 2,000 messages (standard deviation 10) are delayed by one RTT plus 0.2 s."""
    latency = measure_latency(build_network(0.05), messages=2000, sim=FlowModel(model=model))
    late = latency[latency > 2 * DELAY]
    assert len(late) == pytest.approx(100, abs=40)
    assert late.min() == pytest.approx(DELAY + 2 * DELAY + 0.2 + 1.5 * TICK, abs=tolerance)


def test_losses_depend_only_on_seed() -> None:
    first, repeated, other = (measure_latency(build_network(0.02), 20, 50, seed=seed) for seed in (1, 1, 2))
    assert (first == repeated).all() and (first != other).any()


def test_throughput_matches_mathis_model() -> None:
    """The mean window is sqrt(3/2) / sqrt(0.001) = 39 segments, about 10% of the link capacity."""
    rounds = 50_000 / (1.5 / 1e-3) ** 0.5
    for congestion in ("reno", "cubic"):
        (latency,) = measure_latency(build_network(1e-3, 200e6), 50_000, 1, tcp=Tcp(congestion))
        assert latency == pytest.approx(rounds * 2 * DELAY, rel=0.15)


def test_parallel_streams_scale_loss_limited_throughput() -> None:
    """Each stream sends a quarter of the segments with a window of 39, and the slowest determines the latency."""
    (latency,) = measure_latency(build_network(1e-3, 200e6), 100_000, 1, tcp=Tcp(streams=4))
    assert latency == pytest.approx(25_000 / (1.5 / 1e-3) ** 0.5 * 2 * DELAY, rel=0.25)


def test_loss_event_is_limited_to_its_duration() -> None:
    event = Event("moment", (("site1", "hub"),), {"at": 300.5, "lasts": 100.0, "loss": 0.5})
    latency = measure_latency(build_network(0.0), messages=600, events=(event,))
    late = np.flatnonzero(latency > 2 * DELAY) + 2.0  # send times
    assert late.min() > 300 and len(late) > 25
    assert late.max() < 400 + latency.max()  # allows for head-of-line blocking


def test_no_loss_without_slow_start() -> None:
    assert measure_latency(build_network(0.5), messages=100, sim=FlowModel(slow_start=False)).max() < 2 * DELAY
