"""Server optimisers for federated averaging.

With D = the aggregate of the local models minus the global model x:

    fedavgm     m = b1 m + D;           x = x + eta m
    adaptive    m = b1 m + (1 - b1) D;  x = x + eta m / (sqrt(v) + tau),  where v is first updated by
    fedadagrad  v = v + D^2
    fedadam     v = b2 v + (1 - b2) D^2
    fedyogi     v = v - (1 - b2) D^2 sign(v - D^2)

Hsu, Qi, Brown 2019 (arXiv:1909.06335); Reddi et al.: "Adaptive Federated Optimization", ICLR 2021 (arXiv:2003.00295).
As in Flower, m and v start at 0. There is no bias correction.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Annotated, Literal

import numpy as np
from annotated_types import Ge, Gt, Le, Lt

from testbed.api.client_updates import WorkerMomentumOptions
from testbed.api.datatypes import Vector
from testbed.api.options import Options, Requirement, RunSettings

_DEFAULTS = {
    "sgd": (1.0, 0.0), "fedavgm": (1.0, 0.9), "fedadagrad": (0.1, 0.0), "fedadam": (0.01, 0.9), "fedyogi": (0.01, 0.9),
}  # fmt: skip
"""Default learning rate and momentum of each optimiser."""


@dataclass(frozen=True, kw_only=True)
class ServerOptimiserOptions(Options):
    """Hyperparameters of the server optimiser."""

    server_optimiser: Literal["sgd", "fedavgm", "fedadagrad", "fedadam", "fedyogi"] = "sgd"
    """Optimiser that applies the aggregated update; `sgd` at its default rate replaces the model by the aggregate."""
    server_lr: Annotated[float, Gt(0), Le(1_000_000)] | None = None
    """Server learning rate; by default 1, but 0.1 for `fedadagrad` and 0.01 for `fedadam` and `fedyogi`."""
    server_momentum: Annotated[float, Ge(0), Lt(1)] | None = None
    """b1: server momentum; by default 0.9, but 0 for `sgd` and `fedadagrad`."""
    server_beta2: Annotated[float, Ge(0), Lt(1)] = 0.99
    """b2: decay rate of the second moment of `fedadam` and `fedyogi`."""
    server_tau: Annotated[float, Gt(0), Le(1_000_000)] = 0.001
    """tau: added to the root of the second moment; larger values make the optimiser less adaptive."""

    def _iter_requirements(self) -> Iterator[Requirement]:
        yield from super()._iter_requirements()
        has_decay = self.server_optimiser in ("fedadam", "fedyogi")
        yield has_decay, '"server_optimiser: fedadam" or "fedyogi"', ["server_beta2"]
        yield self.is_adaptive, 'an adaptive optimiser, such as "server_optimiser: fedadam"', ["server_tau"]

    @property
    def is_adaptive(self) -> bool:
        """Whether the optimiser has per-parameter step sizes."""
        return self.server_optimiser not in ("sgd", "fedavgm")

    def iter_warnings(self, run: RunSettings) -> Iterator[str]:
        """Warn if both the workers and the server apply momentum to the updates."""
        yield from super().iter_warnings(run)
        if WorkerMomentumOptions.of(self).worker_momentum and ServerOptimiser(self).momentum:
            yield 'momentum is applied twice, by worker_momentum and by the server; set "server_momentum: 0"'


class ServerOptimiser:
    """Stateful server optimiser: SGD, FedAvgM, FedAdagrad, FedAdam or FedYogi.

    Args:
        hyper: Hyperparameters. `ServerOptimiserOptions` apply if it has them.
    """

    def __init__(self, hyper: object) -> None:
        self._options = options = ServerOptimiserOptions.of(hyper)
        lr, momentum = _DEFAULTS[options.server_optimiser]
        self.lr = options.server_lr or lr
        """Learning rate, which may be changed between steps."""
        self.momentum = momentum if options.server_momentum is None else options.server_momentum
        """Momentum factor."""
        self._m = self._v = np.zeros(1, np.float32)

    @np.errstate(over="ignore", invalid="ignore")  # divergence is detected by the next snapshot
    def step(self, model: Vector, aggregate: Vector) -> Vector:
        """Compute the next global model.

        Args:
            model: Global model at the start of the round; not modified.
            aggregate: Aggregate of the local models.

        Returns:
            The new model, which is `aggregate` itself with the default options.
        """
        options, eta, b1 = self._options, np.float32(self.lr), np.float32(self.momentum)
        if not options.is_adaptive and (self.lr, self.momentum) == (1, 0):
            return aggregate
        change = aggregate - model
        if not options.is_adaptive:
            self._m = b1 * self._m + change
            return model + eta * self._m
        self._m = b1 * self._m + np.float32(1 - self.momentum) * change
        square, rate = np.square(change), np.float32(1 - options.server_beta2)
        if options.server_optimiser == "fedadagrad":
            self._v = self._v + square
        elif options.server_optimiser == "fedadam":
            self._v = self._v + rate * (square - self._v)
        else:
            self._v = self._v - rate * square * np.sign(self._v - square)
        step: Vector = eta * self._m / (np.sqrt(self._v) + np.float32(options.server_tau))
        return model + step
