"""Helper that simulates a parameter server algorithm for a minimum number of model versions."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

from testbed.api import Algorithm, Vector
from testbed.compute.snapshot import Snapshot
from testbed.engines.sim.simulate import simulate
from testbed.network.model import Channel, Tcp
from testbed.network.presets import star
from testbed.spec.horizon import Horizon
from testbed.spec.run import AlgorithmConfig, Compute, RunSpec
from testbed.workload.objective import Objective


@dataclass
class NodeLog:
    """Snapshots and outgoing messages of one node."""

    snapshots: list[tuple[int, Vector]] = field(default_factory=list)
    sent: list[tuple[str, str, int]] = field(default_factory=list)
    """Tuples of (target, tag, version)."""


def run_locally(
    algorithm: Algorithm[Any], objective: Objective, versions: int, order: Sequence[int] | None = None
) -> dict[str, NodeLog]:
    """Run an algorithm and return the log of each node. `order` sets the slowdowns, and thus the arrival order."""
    workers = len(objective.parts)
    channel = Channel(20e6, 0.010)
    slowdown = tuple(float(1 + position) for position in (order or [0] * workers))
    run = RunSpec(
        "local", AlgorithmConfig("x", "x"), 5, star([(channel, channel)] * workers), Tcp(), objective.workload,
        Compute(0.001, slowdown), Horizon(0.5 * versions, 1e-6, 0.8), engine="sim",
    )  # fmt: skip
    snapshots: list[Snapshot] = []
    result = simulate(run, lambda: algorithm, objective, snapshots.append)
    logs = {name: NodeLog() for name in ("server", *run.network.workers)}
    for snapshot in snapshots:
        if snapshot.version:
            logs[snapshot.node].snapshots.append((snapshot.version, snapshot.model))
    for row in result.rows["messages"]:
        logs[row["source"]].sent.append((row["target"], row["tag"], row["version"]))
    assert len(logs["server"].snapshots) >= versions
    return logs
