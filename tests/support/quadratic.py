"""Quadratic objective with exact gradients: f_i(x) = 1/2 (x - b_i)^T A_i (x - b_i), where A_i is diagonal."""

from collections.abc import Sequence

import numpy as np
import numpy.typing as npt

from testbed.api import Algorithm, Vector
from testbed.engines.sim.trial import Trial, trial
from testbed.node.algorithm_loader import find_algorithm
from testbed.spec.run import AlgorithmConfig, Compute, Jitter, Workload
from testbed.workload.layout import count_parameters, get_layout
from testbed.workload.optimiser import Optimiser

WORKLOAD = Workload("digits", "softmax", batch_size=16, lr=0.1)
"""Default workload. The model only determines the parameter layout."""
Reference = npt.NDArray[np.float64]


class Quadratic:
    """Test double for the training methods of `testbed.workload.objective.Objective`."""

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

    def exact_grad(self, model: Reference, rank: int) -> Reference:
        """Return a worker's gradient in double precision."""
        return self.curvature[rank] * (model - self.optimum[rank])

    def mean_grad(self, model: Reference) -> Reference:
        return np.mean([self.exact_grad(model, rank) for rank in range(len(self.parts))], axis=0)

    def run_local_sgd(self, model: Reference, rank: int, steps: int) -> Reference:
        """Return the model after `steps` local SGD steps without momentum."""
        for _ in range(steps):
            model = model - self.workload.lr * self.exact_grad(model, rank)
        return model

    def gradient(self, model: Vector, rank: int, first: int, batch: int | None = None) -> tuple[Vector, float]:
        grad = self.exact_grad(model.astype(np.float64), rank)
        return grad.astype(np.float32), float(grad @ (model - self.optimum[rank]) / 2)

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
        params = model.astype(np.float64)
        rates = [self.workload.lr if lr is None else lr] * steps if lr is None or isinstance(lr, float) else lr
        for rate in rates:
            (optimiser or Optimiser(self.workload)).step(params, self.exact_grad(params, rank), rate)
        return params.astype(np.float32), 0.0


def solve(
    algorithm: type[Algorithm], /, hyper: object = None, *, workers: int = 4, speeds: tuple[float, ...] = (),
    problem: Quadratic | None = None, step: float = 0.02, jitter: Jitter | None = None, **overrides: object,
) -> tuple[Trial, Quadratic]:  # fmt: skip
    """Simulate an algorithm on a quadratic objective. `speeds` holds each worker's slowdown factor."""
    problem = problem or Quadratic(workers)
    result = trial(
        algorithm, hyper, workers=workers, objective=problem, workload=problem.workload,  # type: ignore[arg-type]
        compute=Compute(step, speeds, jitter or Jitter()), **overrides,  # type: ignore[arg-type]
    )  # fmt: skip
    return result, problem


def load_builtin(name: str) -> type[Algorithm]:
    return find_algorithm(AlgorithmConfig(name, name))


def solve_builtin(name: str, hyper: dict[str, object] | None = None, **settings: object) -> tuple[Trial, Quadratic]:
    """Call `solve` for a built-in algorithm."""
    return solve(load_builtin(name), load_builtin(name).Hyper(**(hyper or {})), **settings)


def get_models(result: Trial, node: str) -> dict[int, Vector]:
    """Return a node's model snapshots, keyed by version."""
    return {snapshot.version: snapshot.model for snapshot in result.snapshots if snapshot.node == node}


def get_notes(result: Trial, name: str, node: str | None = None) -> list[float]:
    """Return the values that an algorithm recorded under `name`, in chronological order."""
    return [row["value"] for row in result.notes if row["name"] == name and node in (None, row["node"])]
