"""A problem to work out by hand: f_i(x) = 1/2 (x - b_i)^T A_i (x - b_i) with A_i diagonal, and exact gradients."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
import numpy.typing as npt

from testbed.api import Algorithm, Vector
from testbed.engines.sim.trial import Trial, trial
from testbed.spec.run import Compute, Jitter, Workload
from testbed.workload.layout import count_parameters, get_layout
from testbed.workload.optimiser import Optimiser

WORKLOAD = Workload("digits", "softmax", batch=16, lr=0.1)
"""its learning rate; the model only says how long vectors are"""
Reference = npt.NDArray[np.float64]


class Quadratic:
    """`testbed.workload.objective.Objective`, as far as computing goes."""

    def __init__(
        self, workers: int, workload: Workload = WORKLOAD, curvature: tuple[float, float] = (0.2, 2.0)
    ) -> None:
        rng = np.random.default_rng(workers)
        self.workload, self.dimension = workload, count_parameters(workload.model, workload.data)
        self.tensors = get_layout(workload.model, workload.data)
        self.initial: Vector = rng.normal(size=self.dimension).astype(np.float32)
        self.parts = [np.arange(10)] * workers
        self.curvature = rng.uniform(*curvature, size=(workers, self.dimension))
        self.optimum = rng.normal(size=(workers, self.dimension))

    def slope(self, model: Reference, rank: int) -> Reference:
        """The gradient of one worker, in double precision."""
        return self.curvature[rank] * (model - self.optimum[rank])

    def mean_slope(self, model: Reference) -> Reference:
        return np.mean([self.slope(model, rank) for rank in range(len(self.parts))], axis=0)

    def after(self, model: Reference, rank: int, steps: int) -> Reference:
        """The model after local steps without momentum."""
        for _ in range(steps):
            model = model - self.workload.lr * self.slope(model, rank)
        return model

    def gradient(self, model: Vector, rank: int, first: int, batch: int | None = None) -> tuple[Vector, float]:
        slope = self.slope(model.astype(np.float64), rank)
        return slope.astype(np.float32), float(slope @ (model - self.optimum[rank]) / 2)

    def train(
        self,
        model: Vector,
        rank: int,
        first: int,
        steps: int,
        batch: int | None = None,
        optimiser: Optimiser | None = None,
        lr: float | Sequence[float] | None = None,
    ) -> tuple[Vector, float]:
        found = model.astype(np.float64)
        rates = [self.workload.lr if lr is None else lr] * steps if lr is None or isinstance(lr, float) else lr
        for rate in rates:
            (optimiser or Optimiser(self.workload)).step(found, self.slope(found, rank), rate)
        return found.astype(np.float32), 0.0


def solve(
    kind: type[Algorithm], hyper: object = None, *, workers: int = 4, speeds: tuple[float, ...] = (),
    problem: Quadratic | None = None, step: float = 0.02, jitter: Jitter | None = None, **changes: object,
) -> tuple[Trial, Quadratic]:  # fmt: skip
    """A trial on a quadratic; `speeds` are slowdowns."""
    problem = problem or Quadratic(workers)
    left = trial(
        kind, hyper, workers=workers, objective=problem, workload=problem.workload,  # type: ignore[arg-type]
        compute=Compute(step, speeds, jitter or Jitter()), **changes,  # type: ignore[arg-type]
    )  # fmt: skip
    return left, problem


def models(left: Trial, node: str) -> dict[int, Vector]:
    """What a node has shown, by version."""
    return {shot.version: shot.model for shot in left.snapshots if shot.node == node}


def notes(left: Trial, name: str, node: str | None = None) -> list[float]:
    """An algorithm's own numbers in the order of time."""
    return [row["value"] for row in left.notes if row["name"] == name and node in (None, row["node"])]
