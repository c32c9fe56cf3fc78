"""Tests of the pipelined ring: its speed against the bandwidth bound, its results and its messages."""

from collections import Counter
from dataclasses import replace
from typing import Any

import numpy as np
import pytest

from testbed.api import DeadlineExceededError, Node, PeerLostError, Vector, split_evenly
from testbed.engines.sim.trial import Trial
from testbed.network import presets
from testbed.network.dynamics import Event
from testbed.network.model import Channel, Network, Processing, Site, Tcp
from testbed.network.scaling import scale_network
from testbed.node.messaging.ring_plan import plan_ring
from testbed.record.caveat import decode_caveat
from testbed.spec.run import Failure, FlowModel, Workload
from tests.sim.engine.test_node_api import get_notes, run
from tests.support.expected_traffic import count_payload_bytes

pytestmark = pytest.mark.exhaustive

NUM_PARAMS = 650
"""Parameters of the softmax model on the digits dataset."""
PACED = Tcp(ring_pacing=True)


def build_network(kind: str, workers: int, rate: float, delay: float, queue: int | None = None) -> Network:
    channel = Channel(rate, delay, queue)
    if kind == "lan":
        hosts = tuple(f"w{rank + 1}" for rank in range(workers))
        return Network("lan", (Site("a", hosts, channel),), (), hosts)
    if kind == "star":
        return presets.star([(channel, channel)] * workers)
    return {"ring": presets.ring, "mesh": presets.mesh}[kind](workers, Channel(), (channel, channel))


def make_workload(payload: float | None, **changes: Any) -> Workload:
    return Workload("digits", "softmax", batch_size=16, lr=0.1, payload=payload and round(payload), **changes)


def compute_bound(workers: int, size: float, rate: float) -> float:
    """Each member sends 2 (N - 1) / N of the vector, in frames of 1,514 bytes with 1,448 bytes of payload."""
    return 2 * (workers - 1) / workers * 8 * size * 1514 / 1448 / rate


def time_all_reduce(network: Network, workload: Workload, chunks: int = 1, **changes: Any) -> tuple[float, Trial]:
    """Return the duration of one all-reduce of the model on new connections."""

    async def body(node: Node) -> None:
        parts = np.array_split(node.initial_model(), chunks)
        for task in [node.spawn(node.all_reduce(node.workers, f"sum {i}", part)) for i, part in enumerate(parts)]:
            await task
        node.log("seconds", node.now())
        await node.sleep(100)

    result = run(body, network=network, workload=workload, **changes)
    seconds = get_notes(result, "seconds")
    assert len(seconds) == len(network.workers)
    return max(seconds), result


def make_noise(rank: int, size: int) -> Vector:
    return np.random.default_rng(rank).standard_normal(size, np.float32)


@pytest.mark.parametrize("model", ["packet", "flow"])
@pytest.mark.parametrize(
    ("kind", "workers", "rate", "delay", "size", "chunks", "streams"),
    [
        ("star", 8, 100e6, 0.005, 25e6, 4, 1),
        ("star", 4, 1e9, 0.001, 50e6, 1, 1),
        ("star", 16, 10e6, 0.0005, 1e6, 4, 1),
        ("star", 3, 100e6, 0.002, 10e6, 1, 4),
        ("mesh", 2, 100e6, 0.005, 25e6, 1, 1),
        ("ring", 16, 100e6, 0.005, 10e6, 1, 1),
        ("lan", 8, 1e9, 0.00005, 50e6, 4, 1),
    ],
)
def test_paced_all_reduce_is_within_15_percent_of_the_bandwidth_bound(
    model: str, kind: str, workers: int, rate: float, delay: float, size: float, chunks: int, streams: int
) -> None:
    network, options = build_network(kind, workers, rate, delay), FlowModel(model=model)
    seconds, _ = time_all_reduce(network, make_workload(size), chunks, tcp=replace(PACED, streams=streams), sim=options)
    assert 1 <= seconds / compute_bound(workers, size, rate) <= 1.15


@pytest.mark.parametrize(("workers", "rate", "delay", "streams"), [(3, 100e6, 0.002, 4), (4, 20e6, 0.003, 3)])
def test_paced_ring_drops_nothing_after_slow_start(workers: int, rate: float, delay: float, streams: int) -> None:
    """On these slow links, each stream's part of a piece is two segments, and each of them is acknowledged."""
    network, tcp = build_network("star", workers, rate, delay), replace(PACED, streams=streams)
    seconds, result = time_all_reduce(network, make_workload(rate / 10), tcp=tcp, horizon=5)
    drops: Counter[float] = Counter()
    for row in result.links:
        drops[row["time"]] += row["drops"]
    assert seconds > 1
    assert len({count for time, count in drops.items() if time > 0.2}) == 1


@pytest.mark.parametrize(("collective", "fraction"), [("reduce_scatter", 1), ("all_gather", 1 / 4)])
def test_each_half_takes_half_of_the_bound(collective: str, fraction: float) -> None:
    async def body(node: Node) -> None:
        await getattr(node, collective)(node.workers, "half", make_noise(0, round(fraction * NUM_PARAMS)))
        node.log("seconds", node.now())
        await node.sleep(100)

    result = run(body, network=build_network("star", 4, 100e6, 0.002), workload=make_workload(25e6), tcp=PACED)
    assert 1 <= max(get_notes(result, "seconds")) / (compute_bound(4, 25e6, 100e6) / 2) <= 1.15


def test_scaled_run_is_pipelined_like_the_full_run() -> None:
    """In lock step, each of the 14 shards of 25 kB would take 21 ms and a further 10 ms of latency."""
    network = scale_network(build_network("star", 8, 1e9, 0.005), 0.01)
    seconds, _ = time_all_reduce(network, make_workload(20e6, scale=0.01), sim=FlowModel(slow_start=False))
    assert seconds - 0.04 <= 1.15 * compute_bound(8, 20e6, 1e9)  # two handshakes


@pytest.mark.parametrize("kind", ["star", "ring"])
def test_fixed_costs_of_pieces_overlap(kind: str) -> None:
    """One piece after another, the delay of 20 ms alone would take several times the bound."""
    network = build_network(kind, 4, 100e6, 0.002, queue=2_000_000)
    sites = tuple(replace(site, processing=Processing(per_message=0.02)) for site in network.sites)
    seconds, _ = time_all_reduce(replace(network, sites=sites), make_workload(10e6), chunks=4, tcp=PACED)
    assert seconds <= 1.15 * compute_bound(4, 10e6, 100e6)


@pytest.mark.parametrize("tcp", [Tcp(), PACED])
@pytest.mark.parametrize(("size", "payload"), [(200_003, None), (NUM_PARAMS, 10e6), (3, 500e6), (5, 30e6)])
def test_sums_keep_the_order_of_the_ring(size: int, payload: float | None, tcp: Tcp) -> None:
    """Shard s is summed from member s + 1 onwards. With a payload, shards have fewer elements than pieces."""
    expected = np.empty(size, np.float32)
    for index, shard in enumerate(split_evenly(size, 4)):
        expected[shard] = sum(make_noise((index + offset) % 4, size)[shard] for offset in range(1, 5))

    async def body(node: Node) -> None:
        vector = make_noise(node.rank, size)
        for _ in range(2):  # a tag may be reused
            assert (await node.all_reduce(node.workers, "sum", vector)).tobytes() == expected.tobytes()
        part = await node.reduce_scatter(node.workers, "sum", vector)
        assert part.tobytes() == expected[split_evenly(size, 4)[node.rank]].tobytes()
        node.log("done", 1)
        await node.sleep(100)

    result = run(body, network=build_network("star", 4, 100e6, 0.001), workload=make_workload(payload), tcp=tcp)
    assert len(get_notes(result, "done")) == 4
    assert len(result.messages) > 4 * 15
    vector_bytes = 4 * size if payload is None else payload * size / NUM_PARAMS
    assert 1 <= sum(row["bytes"] for row in result.messages) / (15 * vector_bytes) <= 1.01


def test_pieces_add_up_to_their_shards() -> None:
    _, result = time_all_reduce(build_network("star", 5, 100e6, 0.001), make_workload(5_000_015))
    shards: Counter[tuple[str, str, int]] = Counter()
    for row in result.messages:
        shards[row["source"], row["tag"], row["version"]] += count_payload_bytes(row)
    assert len(shards) == 5 * 8
    assert all(1_000_003 < size <= 1_000_003 + 32 for size in shards.values())  # the first piece has metadata


def test_all_gather_of_very_different_parts() -> None:
    sizes = 0, 300_000, 1, 70_001

    async def body(node: Node) -> None:
        gathered = await node.all_gather(node.workers, "parts", make_noise(node.rank, sizes[node.rank]))
        assert gathered.tobytes() == np.concatenate([make_noise(*item) for item in enumerate(sizes)]).tobytes()
        node.log("done", 1)
        await node.sleep(100)

    assert len(get_notes(run(body, workers=4), "done")) == 4


def test_member_with_an_empty_shard_keeps_up() -> None:
    """Three elements of 5 MB each: the member that starts with nothing must still forward and pace the others."""

    async def body(node: Node) -> None:
        assert (await node.all_reduce(node.workers, "sum", np.ones(3, np.float32))).tolist() == [4] * 3
        node.log("seconds", node.now())
        await node.sleep(100)

    network = build_network("star", 4, 100e6, 0.002)
    result = run(body, network=network, workload=make_workload(5e6 * NUM_PARAMS), tcp=PACED)
    seconds = get_notes(result, "seconds")
    assert len(seconds) == 4
    assert max(seconds) <= 1.15 * compute_bound(4, 20e6, 100e6)  # at most six shards per member


def test_quantised_all_reduce_is_identical_on_all_members() -> None:
    totals = []

    async def body(node: Node) -> None:
        totals.append(await node.all_reduce(node.workers, "sum", make_noise(node.rank, NUM_PARAMS), bits=8))
        await node.sleep(100)

    result = run(body, workload=make_workload(10e6))
    assert len(totals) == 3 and len({total.tobytes() for total in totals}) == 1
    np.testing.assert_allclose(totals[0], sum(make_noise(rank, NUM_PARAMS) for rank in range(3)), atol=0.1)
    assert sum(row["tag"].endswith("gather") for row in result.messages) > 3 * 2


@pytest.mark.parametrize(("size", "rate", "delay"), [(200_000, 10e6, 0.001), (1e6, 1e9, 0.05)])
def test_small_and_latency_bound_vectors_are_not_split(size: float, rate: float, delay: float) -> None:
    _, result = time_all_reduce(build_network("star", 4, rate, delay), make_workload(size), tcp=PACED)
    assert len(result.messages) == 4 * 6


def test_one_way_links_need_few_pieces() -> None:
    _, result = time_all_reduce(build_network("ring", 4, 100e6, 0.001), make_workload(50e6), tcp=PACED)
    assert len(result.messages) <= 3 * 4 * 6


def test_timeout_releases_the_ring_for_the_next_operation() -> None:
    async def body(node: Node) -> None:
        model = node.initial_model()
        with pytest.raises(DeadlineExceededError):
            await node.all_reduce(node.workers, "slow", model, deadline=0.3)
        assert (await node.all_reduce(node.workers, "again", np.ones_like(model))).tolist() == [3] * NUM_PARAMS
        node.log("seconds", node.now() - 0.3)
        await node.sleep(100)

    result = run(body, network=build_network("star", 3, 100e6, 0.002), workload=make_workload(10e6), tcp=PACED)
    assert max(row["sent"] for row in result.messages if row["tag"].startswith("slow")) <= 0.3
    assert get_notes(result, "seconds") == pytest.approx([1.05 * compute_bound(3, 10e6, 100e6)] * 3, rel=0.05)


def test_both_neighbours_notice_a_crash_between_pieces() -> None:
    async def body(node: Node) -> None:
        with pytest.raises(PeerLostError):
            await node.all_reduce(node.workers, "sum", node.initial_model())
        node.log("noticed", node.now())
        await node.sleep(100)

    network = build_network("star", 3, 100e6, 0.002)
    result = run(body, network=network, workload=make_workload(10e6), failures=(Failure("w2", 0.5),), tcp=PACED)
    assert get_notes(result, "noticed") == pytest.approx([0.504] * 2, abs=0.003)


@pytest.mark.parametrize("slowdown", [0.5, 2])
def test_pacing_follows_the_current_rate(slowdown: float) -> None:
    """The links change their rate when half of the bytes have been sent."""
    network, bound = build_network("star", 4, 100e6, 0.002, queue=50_000), compute_bound(4, 25e6, 100e6)
    links = tuple((link.a, link.b) for link in network.links)
    event = Event("moment", links, {"at": bound / 2, "slow": slowdown})
    seconds, result = time_all_reduce(network, make_workload(25e6), tcp=PACED, events=(event,))
    assert 1 <= seconds / (bound / 2 + slowdown * bound / 2) <= 1.15
    assert not any(row["drops"] for row in result.links)


@pytest.mark.parametrize(("rate", "delay"), [(10e6, 0.001), (100e6, 0.01), (1e9, 0.05)])
def test_by_default_the_pieces_do_not_depend_on_the_links(rate: float, delay: float) -> None:
    _, result = time_all_reduce(build_network("star", 4, rate, delay), make_workload(1e6))
    assert len(result.messages) == 4 * 6 * 4  # members, steps and pieces


def test_hops_that_share_a_link_share_its_rate() -> None:
    channel = Channel(80e6, 0.001)
    network = presets.two_racks(4, Channel(), (channel, channel))
    assert plan_ring(network, network, Tcp(), ("w1", "w3", "w2", "w4")).pacing_rates == (5e6,) * 4
    assert plan_ring(network, network, Tcp(), network.workers).pacing_rates == (np.inf, 10e6, np.inf, 10e6)
    assert plan_ring(network, network, Tcp("bbr"), network.workers).pacing_rates == (np.inf,) * 4


@pytest.mark.parametrize(("streams", "loss", "warns"), [(64, 0.0, True), (20, 0.0, False), (16, 0.005, False)])
def test_warns_if_the_streams_do_not_fit_into_the_queue(streams: int, loss: float, warns: bool) -> None:
    """The queue holds 20 full frames. Random loss also slows the ring down, but it slows down any TCP transfer."""
    channel = Channel(100e6, 0.0005, 20 * 1514, loss=loss)
    seconds, result = time_all_reduce(
        presets.star([(channel, channel)] * 3), make_workload(2e6), tcp=replace(PACED, streams=streams)
    )
    caveats = {str(decode_caveat(row["name"], "ring")) for row in result.notes if row["name"] != "seconds"}
    assert ["use at most 20 streams" in caveat for caveat in caveats] == ([True] if warns else [])
    assert loss or (seconds > 2.14 * compute_bound(3, 2e6, 100e6)) == warns
