"""Allreduce-SGD: equal replicas, the bytes of a ring, and an order that avoids slow links."""

from __future__ import annotations

from typing import Any

import pytest

from algorithms.allreduce import Allreduce, Hyper, shortest_ring
from testbed.api import Algorithm, Node, parts
from testbed.network.model import Channel
from testbed.network.presets import star
from tests.sim.payload import head
from tests.support.quadratic import models, solve


class EveryReplica(Allreduce):
    """Every worker shows its model."""

    async def worker(self, node: Node) -> None:
        rank, node.rank = node.rank, 0
        if self.hyper.ring == "ranks":
            await super().worker(node)
        node.rank = rank


@pytest.mark.parametrize(("workers", "chunks", "horizon"), [(2, 1, 4.0), (3, 4, 4.0), (5, 3, 4.0), (3, 700, 0.6)])
def test_replicas_are_equal_to_the_last_bit(workers: int, chunks: int, horizon: float) -> None:
    """Also with more chunks than the 650 numbers of a model."""
    kind: type[Algorithm[Any]] = EveryReplica
    left, _ = solve(kind, Hyper(chunks=chunks), workers=workers, horizon=horizon)
    replicas = [models(left, f"w{rank + 1}") for rank in range(workers)]
    last = min(max(replica) for replica in replicas)
    assert last >= 2
    for version in range(1, last + 1):
        assert len({replica[version].tobytes() for replica in replicas}) == 1


@pytest.mark.parametrize(("workers", "chunks"), [(2, 1), (4, 1), (5, 4)])
def test_a_step_sends_the_parts_of_a_ring(workers: int, chunks: int) -> None:
    """2 (N - 1) / N of a model from each worker, where lengths do not divide: 2 (N - 1) parts of each chunk."""
    left, problem = solve(Allreduce, Hyper(chunks=chunks), workers=workers, horizon=4.0)
    steps = 3  # whole ones that are looked at
    lengths = [piece.stop - piece.start for piece in parts(problem.dimension, chunks)]
    each = 2 * (workers - 1) * chunks * steps  # messages
    sent = [
        [row["bytes"] - head(row["tag"]) for row in left.messages if row["source"] == f"w{rank + 1}"]
        for rank in range(workers)
    ]
    assert min(map(len, sent)) > each
    assert sum(sum(sizes[:each]) for sizes in sent) == steps * sum(2 * (workers - 1) * 4 * length for length in lengths)
    share = 2 * (workers - 1) / workers * 4 * problem.dimension
    for sizes in sent:  # up to a number in each part, where lengths do not divide
        assert sum(sizes[:each]) == pytest.approx(steps * share, abs=4 * each)


def test_one_worker_sends_nothing() -> None:
    left, _ = solve(Allreduce, workers=1, horizon=4.0)
    assert left.messages == [] and max(models(left, "w1")) > 100


def test_equal_links_are_measured_as_equal() -> None:
    """Eight workers measure at once, and no two the same one: a model each way on every link at any time."""
    measured: dict[str, dict[str, float]] = {}

    class Watched(Allreduce):
        async def measured_ring(self, node: Node) -> list[str]:
            send = node.send

            async def watched(peer: str, tag: str, *given: Any, **more: Any) -> None:
                if tag == "seconds":
                    measured[node.name] = more["meta"]
                await send(peer, tag, *given, **more)

            node.send = watched  # type: ignore[method-assign, assignment]
            return await super().measured_ring(node)

    solve(Watched, Hyper(ring="measured"), workers=8, horizon=5.0)
    times = [seconds for mine in measured.values() for seconds in mine.values()]
    assert len(times) == 8 * 7 and max(times) < 1.2 * min(times)


def test_a_ring_that_was_measured_avoids_the_slow_link() -> None:
    seconds = {a: {b: 1.0 for b in "abcdef" if b != a} for a in "abcdef"}
    for one, other in ("ab", "cd", "ef"):
        seconds[one][other] = 50.0  # slow one way only
    ring = shortest_ring("abcdef", seconds)
    assert sorted(ring) == list("abcdef")
    assert all(
        {one, other} not in ({"a", "b"}, {"c", "d"}, {"e", "f"})
        for one, other in zip(ring, ring[1:] + ring[:1], strict=True)
    )


def test_a_measured_ring_joins_racks_once() -> None:
    """Two racks of three, far from each other: of six links, two lead across."""
    seconds = {a: {b: 0.1 if (a in "ace") == (b in "ace") else 3.0 for b in "abcdef" if b != a} for a in "abcdef"}
    ring = shortest_ring("abcdef", seconds)
    across = [(one in "ace") != (other in "ace") for one, other in zip(ring, ring[1:] + ring[:1], strict=True)]
    assert sum(across) == 2


def test_the_slowest_link_paces_every_step() -> None:
    fast, slow = Channel(None, 0.001), Channel(None, 0.2)
    left, _ = solve(Allreduce, Hyper(chunks=1), network=star([(fast, fast)] * 3 + [(slow, slow)]), horizon=30.0)
    # 6 steps around the ring, each waits for the one over 200 ms; what it sends on comes later still, in turn.
    steps = max(models(left, "w1"))
    assert 30.0 / (6 * 0.202 + 0.02) * 0.9 < steps < 30.0 / (3 * 0.202)
