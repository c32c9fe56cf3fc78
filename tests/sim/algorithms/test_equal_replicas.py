"""Tests that replicas stay identical in algorithms whose workers each apply the global update."""

import dataclasses
from collections import defaultdict
from itertools import count
from typing import Any

import numpy as np
import pytest

from testbed.api import Algorithm, Group, Node, Vector
from testbed.node.algorithm_loader import find_algorithm
from testbed.spec.run import AlgorithmConfig
from testbed.spec.serialisation import deserialise
from tests.support.heterogeneous import SPEEDS, build_random_star
from tests.support.quadratic import WORKLOAD, Quadratic, get_models, get_notes, solve, solve_builtin
from tests.support.random_failures import check_replicas

pytestmark = pytest.mark.exhaustive


@pytest.mark.parametrize(("name", "settings"), [
    ("acco", {}), ("allreduce", {"chunks": 1}), ("demo", {}), ("dgc", {}), ("powersgd", {}), ("sharded_ssgd", {}),
])  # fmt: skip
def test_replicas_agree_under_learning_rate_schedule(name: str, settings: dict[str, Any]) -> None:
    """The learning rate changes at every step, and slow links let fast workers run a step ahead of the others."""
    cls = find_algorithm(AlgorithmConfig(name, name))

    class EveryReplica(cls):  # type: ignore[misc, valid-type]
        async def worker(self, node: Node) -> None:
            node.rank = 0  # make every worker submit snapshots
            await super().worker(node)

    problem = Quadratic(len(SPEEDS), dataclasses.replace(WORKLOAD, lr_cosine=100_000))
    result, _ = solve(
        EveryReplica, deserialise(cls.Hyper, settings), workers=len(SPEEDS), problem=problem, speeds=SPEEDS,
        network=build_random_star(len(SPEEDS)), step=0.0005, horizon=1.5, algorithm=AlgorithmConfig(name, name),
    )  # fmt: skip
    history = [get_models(result, f"w{rank + 1}") for rank in range(len(SPEEDS))]
    common = set.intersection(*map(set, history))
    assert len(common) > 3
    for version in common:
        assert len({replica[version].tobytes() for replica in history}) == 1, version


async def exchange(node: Node, method: str, tag: str, vector: Vector) -> Vector:
    """Sum a vector over all workers with the given operation."""
    workers = node.workers
    if method == "all_to_all":
        return sum(await node.all_to_all(workers, tag, [vector] * len(workers)))
    if method == "all_gather":
        return (await node.all_gather(workers, tag, vector)).reshape(len(workers), -1).sum(axis=0)
    if method == "hierarchical":
        pair = workers[node.rank - node.rank % 2 :][:2]
        shard = await node.reduce_scatter(pair, tag, vector)
        return await node.all_gather(pair, tag, await node.all_reduce(workers[node.rank % 2 :: 2], f"{tag}!", shard))
    return await node.all_reduce(workers, tag, vector, bits=8 if method == "quantised" else None)


@pytest.mark.parametrize(
    "method", ["all_reduce", "quantised", "all_gather", "all_to_all", "hierarchical", "overlapped", "group", "pieces"]
)
def test_custom_replicas_that_accumulate_gradients_agree(method: str) -> None:
    """Worker i accumulates i + 2 mini-batches of 16 samples, so a step of four workers has 14 x 16 samples."""
    rates: dict[int, set[float]] = defaultdict(set)

    class Accumulating(Algorithm):
        async def worker(self, node: Node) -> None:
            model, optimiser = node.initial_model(), node.optimiser()
            group = Group(node, None, [model])
            for version in count(1):
                gradient = sum([(await node.gradient(model)).vector for _ in range(node.rank + 2)])
                if method == "group":
                    total = await group.average(lambda version: (f"{version}", None), gradient, 4)
                else:
                    task = node.spawn(exchange(node, method, f"{version}", gradient))
                    if method == "overlapped":
                        await node.sleep(0)
                        await node.gradient(model, again=True)
                    total = await task
                rates[version].add(node.lr)
                optimiser.step(model, total / 14, node.lr)

    workload = dataclasses.replace(WORKLOAD, lr_warm_up=100_000, payload=300_000 if method == "pieces" else None)
    solve(Accumulating, problem=Quadratic(4, workload), network=build_random_star(4), step=0.0005, horizon=3)
    assert len(rates) > 2
    for version, applied in rates.items():
        assert list(applied) == [pytest.approx(0.1 * (0.1 + 0.9 * ((14 * 16 * version - 1) // 64 * 64) / 100_000))]


def test_slowmo_replicas_agree() -> None:
    """A worker can finish its next round while another is still receiving the mean."""
    problem, hyper = (
        Quadratic(4, dataclasses.replace(WORKLOAD, lr_cosine=100_000)),
        {"local_steps": 2, "nesterov": False},
    )
    with check_replicas():
        solve_builtin(
            "diloco", hyper, problem=problem, network=build_random_star(4), step=0.0005, horizon=4,
            algorithm=AlgorithmConfig("diloco", "slowmo", hyper),
        )  # fmt: skip


def test_rate_advances_on_a_server_after_a_collective() -> None:
    class Idle(Algorithm):
        roles = ("server",)

        async def server(self, node: Node) -> None:
            await node.all_gather([node.server, *node.workers], "start", np.zeros(1, np.float32))
            await node.gather("done", node.workers)
            node.log("rate", node.lr)

        async def worker(self, node: Node) -> None:
            await node.all_gather([node.server, *node.workers], "start", np.zeros(1, np.float32))
            await node.train(node.initial_model(), 10)
            await node.send(node.server, "done")
            await node.sleep(10)

    result, _ = solve(Idle, problem=Quadratic(4, dataclasses.replace(WORKLOAD, lr_drops=((640, 0.5),))), horizon=1)
    assert get_notes(result, "rate") == [0.05]
