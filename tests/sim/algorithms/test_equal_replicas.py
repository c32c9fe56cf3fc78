"""Where every worker takes the common step itself, all keep the same model, though some are ahead of others."""

from __future__ import annotations

import dataclasses
from typing import Any

import pytest

from testbed.api import Node
from testbed.node.algorithm_loader import find_algorithm
from testbed.spec.run import AlgorithmChoice
from testbed.spec.serialisation import from_plain
from tests.sim.uneven import SPEEDS, uneven
from tests.support.quadratic import WORKLOAD, Quadratic, models, solve


@pytest.mark.parametrize(("name", "settings"), [
    ("acco", {}), ("allreduce", {"chunks": 1}), ("demo", {}), ("dgc", {}), ("powersgd", {}), ("sharded_ssgd", {}),
])  # fmt: skip
def test_all_find_the_same_learning_rate(name: str, settings: dict[str, Any]) -> None:
    """It falls with every step. Links are so thin that the fastest take the next step before others have the last."""
    kind = find_algorithm(AlgorithmChoice(name, name))

    class EveryReplica(kind):  # type: ignore[misc, valid-type]
        async def worker(self, node: Node) -> None:
            node.rank = 0  # so that each shows its model
            await super().worker(node)

    problem = Quadratic(len(SPEEDS), dataclasses.replace(WORKLOAD, lr_cosine=100_000))
    left, _ = solve(
        EveryReplica, from_plain(kind.Hyper, settings), workers=len(SPEEDS), problem=problem, speeds=SPEEDS,
        network=uneven(len(SPEEDS)), step=0.0005, horizon=1.5,
    )  # fmt: skip
    shown = [models(left, f"w{rank + 1}") for rank in range(len(SPEEDS))]
    common = set.intersection(*map(set, shown))
    assert len(common) > 3
    for version in common:
        assert len({replica[version].tobytes() for replica in shown}) == 1, version
