"""Simulations in which a model's transfer is much shorter than a step, or several times longer."""

from dataclasses import replace
from typing import Any

from testbed.api import Algorithm
from testbed.engines.sim.trial import Trial
from testbed.network.model import Channel
from testbed.network.presets import UNSHAPED, mesh
from tests.support.quadratic import Quadratic, solve

LINK = Channel(100e6, 0.01)
STEP_TIMES = {100_000: 0.2, 10_000_000: 0.2, 100_000_000: 1.0}
"""Seconds per step for each model size in bytes. On `LINK`, the models take 8 ms, 0.8 s and 8 s."""
SIZES = tuple(STEP_TIMES)


def get_period(size: int) -> float:
    """Return the least time of a step that overlaps the transfer of one model."""
    return max(STEP_TIMES[size], 8 * size / LINK.rate)


def solve_at_size(
    algorithm: type[Algorithm], hyper: object, size: int, periods: float, workers: int = 4, **settings: Any
) -> tuple[Trial, Quadratic]:
    """Simulate a model of `size` bytes for a number of periods, by default on a mesh of equal links."""
    problem = settings.setdefault("problem", Quadratic(workers))
    problem.workload = replace(problem.workload, payload=size)
    settings.setdefault("network", mesh(workers, UNSHAPED, (LINK, LINK)))
    horizon = periods * get_period(size)
    return solve(algorithm, hyper, workers=workers, step=STEP_TIMES[size], horizon=horizon, **settings)
