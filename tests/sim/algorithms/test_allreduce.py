"""Tests for ring all-reduce SGD."""

from typing import Any

import pytest

from algorithms.allreduce import Allreduce, Hyper, find_shortest_ring
from testbed.api import Algorithm, Node, split_evenly
from testbed.network.model import Channel
from testbed.network.presets import star
from tests.support.expected_traffic import count_header_bytes
from tests.support.quadratic import get_models, solve


class EveryReplica(Allreduce):
    """Variant in which every worker submits snapshots."""

    async def worker(self, node: Node) -> None:
        rank, node.rank = node.rank, 0
        if self.hyper.ring == "ranks":
            await super().worker(node)
        node.rank = rank


@pytest.mark.exhaustive
@pytest.mark.parametrize(("workers", "chunks", "horizon"), [(2, 1, 4.0), (3, 4, 4.0), (5, 3, 4.0), (3, 700, 1.0)])
def test_replicas_are_bitwise_identical(workers: int, chunks: int, horizon: float) -> None:
    """Includes a case with more chunks than the model's 650 parameters."""
    cls: type[Algorithm[Any]] = EveryReplica
    result, _ = solve(cls, Hyper(chunks=chunks), workers=workers, horizon=horizon)
    replicas = [get_models(result, f"w{rank + 1}") for rank in range(workers)]
    last = min(max(replica) for replica in replicas)
    assert last >= 2
    for version in range(1, last + 1):
        assert len({replica[version].tobytes() for replica in replicas}) == 1


@pytest.mark.parametrize(("workers", "chunks"), [(2, 1), (4, 1), (5, 4)])
def test_bytes_per_step(workers: int, chunks: int) -> None:
    """Each worker sends 2 (N - 1) shards per chunk, about 2 (N - 1) / N of the model."""
    result, problem = solve(Allreduce, Hyper(chunks=chunks), workers=workers, horizon=4.0)
    steps = 3  # complete steps to check
    lengths = [part.stop - part.start for part in split_evenly(problem.dimension, chunks)]
    num_messages = 2 * (workers - 1) * chunks * steps  # per worker
    sent = [
        [row["bytes"] - count_header_bytes(row["tag"]) for row in result.messages if row["source"] == f"w{rank + 1}"]
        for rank in range(workers)
    ]
    assert min(map(len, sent)) > num_messages
    assert sum(sum(sizes[:num_messages]) for sizes in sent) == steps * sum(
        2 * (workers - 1) * 4 * length for length in lengths
    )
    step_bytes = 2 * (workers - 1) / workers * 4 * problem.dimension
    for sizes in sent:  # shard lengths may differ by one value
        assert sum(sizes[:num_messages]) == pytest.approx(steps * step_bytes, abs=4 * num_messages)


def test_single_worker_sends_nothing() -> None:
    result, _ = solve(Allreduce, workers=1, horizon=4.0)
    assert result.messages == [] and max(get_models(result, "w1")) > 100


def test_probes_of_identical_links_agree() -> None:
    """Staggered probes put one transfer on each link direction at a time."""
    measured: dict[str, dict[str, float]] = {}

    class Instrumented(Allreduce):
        async def measured_ring(self, node: Node) -> list[str]:
            send = node.send

            async def spy(peer: str, tag: str, *args: Any, **kwargs: Any) -> None:
                if tag == "seconds":
                    measured[node.name] = kwargs["meta"]
                await send(peer, tag, *args, **kwargs)

            node.send = spy  # type: ignore[method-assign, assignment]
            return await super().measured_ring(node)

    solve(Instrumented, Hyper(ring="measured"), workers=8, horizon=5.0)
    times = [seconds for row in measured.values() for seconds in row.values()]
    assert len(times) == 8 * 7 and max(times) < 1.2 * min(times)


def test_ring_avoids_slow_links() -> None:
    seconds = {a: {b: 1.0 for b in "abcdef" if b != a} for a in "abcdef"}
    for a, b in ("ab", "cd", "ef"):
        seconds[a][b] = 50.0  # slow one way only
    ring = find_shortest_ring("abcdef", seconds)
    assert sorted(ring) == list("abcdef")
    assert all(
        {a, b} not in ({"a", "b"}, {"c", "d"}, {"e", "f"}) for a, b in zip(ring, ring[1:] + ring[:1], strict=True)
    )


def test_ring_minimises_inter_rack_links() -> None:
    """With two racks of three workers, the optimal ring has two inter-rack links."""
    seconds = {a: {b: 0.1 if (a in "ace") == (b in "ace") else 3.0 for b in "abcdef" if b != a} for a in "abcdef"}
    ring = find_shortest_ring("abcdef", seconds)
    across = [(a in "ace") != (b in "ace") for a, b in zip(ring, ring[1:] + ring[:1], strict=True)]
    assert sum(across) == 2


def test_slowest_link_limits_step_rate() -> None:
    fast, slow = Channel(None, 0.001), Channel(None, 0.2)
    result, _ = solve(Allreduce, Hyper(chunks=1), network=star([(fast, fast)] * 3 + [(slow, slow)]), horizon=30.0)
    # The all-reduce has 6 ring steps, each of which may wait for a 200 ms link.
    steps = max(get_models(result, "w1"))
    assert 30.0 / (6 * 0.202 + 0.02) * 0.9 < steps < 30.0 / (3 * 0.202)
