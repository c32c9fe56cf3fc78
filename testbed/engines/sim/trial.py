"""Small in-memory simulations for testing algorithms."""

import dataclasses
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from testbed.api import Algorithm, DivergenceError
from testbed.compute.snapshot import Snapshot
from testbed.engines.sim.simulate import simulate
from testbed.network.model import Channel, Tcp
from testbed.network.presets import star
from testbed.spec.horizon import CONSENSUS, Horizon
from testbed.spec.note_names import DIVERGED
from testbed.spec.run import AlgorithmConfig, Compute, RunSpec, Workload
from testbed.spec.traits import encode_traits, evaluate_traits
from testbed.workload.objective import Objective


@dataclass(frozen=True)
class Trial:
    """The results of a run. Rows have the columns of the tables of `testbed.Results`."""

    snapshots: list[Snapshot]
    """All models submitted for evaluation, regardless of `evaluate_every`."""
    messages: list[dict[str, Any]]
    spans: list[dict[str, Any]]
    notes: list[dict[str, Any]]
    links: list[dict[str, Any]]
    objective: Objective


def trial(
    kind: type[Algorithm[Any]],
    hyper: Any = None,
    *,
    workers: int = 4,
    horizon: float = 10.0,
    seed: int = 1,
    objective: Objective | None = None,
    finished: Callable[[], bool] = lambda: False,
    **changes: Any,
) -> Trial:
    """Simulate an algorithm on a star network with 20 Mbit/s links and 10 ms one-way delay.

    Args:
        kind: Algorithm class.
        hyper: Hyperparameters. Defaults to `kind.Hyper()`.
        workers: Number of workers.
        horizon: Duration in seconds of virtual time.
        seed: Random seed.
        objective: Objective to train. Defaults to the run's workload, an MLP on the digits dataset.
        finished: Predicate that stops the run early.
        **changes: Overrides for fields of the `RunSpec`, and `score` for that of its horizon. With `score="average"`,
            the snapshots include a server's average, named `(mean)`.

    Returns:
        The snapshots and recorded tables.

    Raises:
        DeadlockError: If workers are blocked and no event is pending.
        DivergenceError: If training diverges.
    """
    score = changes.pop("score", CONSENSUS)
    channel = Channel(20e6, 0.010)
    hyper = kind.Hyper() if hyper is None else hyper
    traits = encode_traits(evaluate_traits(kind, hyper))
    algorithm = AlgorithmConfig(kind.__name__.lower(), kind.__name__, stored_traits=traits)
    run = RunSpec(
        "trial", algorithm, seed, star([(channel, channel)] * workers),
        Tcp(), Workload("digits", "mlp", batch_size=16, lr=0.1), Compute(0.02),
        Horizon(horizon, 1e-6, 0.8, score=score), engine="sim",
    )  # fmt: skip
    run = dataclasses.replace(run, **changes)
    objective = objective or Objective.from_run(run)
    snapshots: list[Snapshot] = []
    rows = simulate(run, lambda: kind(hyper), objective, snapshots.append, finished=finished).rows
    tables = {name: list(rows.get(name, ())) for name in ("messages", "spans", "notes", "links")}
    if note := next((row for row in tables["notes"] if row["name"] == DIVERGED), None):
        raise DivergenceError(f"the loss or the model of {note['node']} is not finite at {note['value']:g} s")
    return Trial(snapshots, objective=objective, **tables)
