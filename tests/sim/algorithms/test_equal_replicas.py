"""Tests that replicas stay identical in algorithms whose workers each apply the global update."""

from __future__ import annotations

import dataclasses
from typing import Any

import pytest

from testbed.api import Node
from testbed.node.algorithm_loader import find_algorithm
from testbed.spec.run import AlgorithmConfig
from testbed.spec.serialisation import deserialise
from tests.support.heterogeneous import SPEEDS, build_random_star
from tests.support.quadratic import WORKLOAD, Quadratic, get_models, solve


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
        network=build_random_star(len(SPEEDS)), step=0.0005, horizon=1.5,
    )  # fmt: skip
    history = [get_models(result, f"w{rank + 1}") for rank in range(len(SPEEDS))]
    common = set.intersection(*map(set, history))
    assert len(common) > 3
    for version in common:
        assert len({replica[version].tobytes() for replica in history}) == 1, version
