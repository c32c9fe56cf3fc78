"""Model of a worker's compute time per mini-batch."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator
from itertools import cycle

import numpy as np

from testbed.spec.purpose import Purpose
from testbed.spec.rng import stream
from testbed.spec.run import Compute, Jitter, Stragglers
from testbed.workload.partition.iid import jitter_stream


class StepTimes:
    """Step time model of one worker.

    A step takes step * slowdown * jitter, scaled by the straggler phase and scheduled changes in effect at its start.
    """

    def __init__(self, compute: Compute, batch: int, rank: int, seed: int) -> None:
        self._compute, self._batch = compute, batch
        self._jitter = jitter_factors(compute.jitter, jitter_stream(seed, rank))
        self._slowdown = compute.slowdown[rank] if compute.slowdown else 1.0
        self._changes = [change for change in compute.changes if change.rank == rank]
        self._phases: Phases | None = None
        if compute.stragglers:
            self._phases = Phases(compute.stragglers, stream(seed, Purpose.STRAGGLERS, rank))

    def following(self, steps: int, size: int, start: float, real: float | None = None) -> float:
        """Sample the total duration in seconds of the next `steps` steps of `size` samples, from time `start`.

        If `measured` is given, it replaces the nominal duration of these steps.
        """
        compute = self._compute
        if real is None:
            nominal = compute.step * self._slowdown
            fixed = compute.base / compute.step if compute.base else 0.0
            scale = fixed + (1 - fixed) * (size / self._batch)
        else:
            nominal, scale = real / steps * self._slowdown, 1.0
        times: list[float] = []
        time = start
        for _ in range(steps):
            times.append(nominal * next(self._jitter) * self.slow(time))
            time += times[-1] * scale
        return sum(times) * scale

    def schedule(self, steps: int, until: float) -> tuple[list[float], list[tuple[float, float]]]:
        """Sample step times without dynamic slowdowns, and return them with a list of (time, slowdown) changes."""
        transitions = {0.0, *(self._phases.turns(until) if self._phases else ())}
        for change in self._changes:
            transitions |= {change.at, *([] if change.lasts is None else [change.at + change.lasts])}
        nominal = self._compute.step * self._slowdown
        durations = [nominal * next(self._jitter) for _ in range(steps)]
        return durations, [(time, self.slow(time)) for time in sorted(transitions)]

    def slow(self, time: float) -> float:
        """Return the combined slowdown from straggling and scheduled changes at `time`."""
        factor = self._phases.slow(time) if self._phases else 1.0
        for change in self._changes:
            if change.at <= time and (change.lasts is None or time < change.at + change.lasts):
                factor *= change.slow
        return factor


class Phases:
    """Alternating slow and normal phases of a straggler, sampled lazily.

    The initial phase is drawn from the stationary distribution.
    """

    def __init__(self, stragglers: Stragglers, rng: np.random.Generator) -> None:
        self._stragglers, self._rng = stragglers, rng
        starts_slow = rng.random() * (stragglers.on + stragglers.off) < stragglers.on
        self._transitions = [0.0] if starts_slow else [0.0, 0.0]
        """Start times of the phases in seconds, beginning with a slow phase."""

    def slow(self, time: float) -> float:
        """Return the slowdown factor at `time`."""
        while self._transitions[-1] <= time:
            mean = self._stragglers.on if len(self._transitions) % 2 else self._stragglers.off
            self._transitions.append(self._transitions[-1] + float(self._rng.exponential(mean)))
        return self._stragglers.slow if bisect_right(self._transitions, time) % 2 else 1.0

    def turns(self, until: float) -> list[float]:
        """Return the phase transition times up to `until`."""
        self.slow(until)
        return [time for time in self._transitions if time <= until]


def jitter_factors(jitter: Jitter, rng: np.random.Generator) -> Iterator[float]:
    """Yield an infinite sequence of step time multipliers with mean 1.

    * lognormal: exp(N(-sigma^2 / 2, sigma)).
    * pareto: P(X > x * scale) = x^-alpha for x >= 1, with scale = (alpha - 1) / alpha.
    * trace: measured factors, cycled from a random offset to preserve their autocorrelation.
    """
    sigma, alpha = jitter.sigma, jitter.alpha
    if jitter.kind == "trace":
        offset = int(rng.integers(len(jitter.trace)))
        yield from cycle(jitter.trace[offset:] + jitter.trace[:offset])
    while True:
        if jitter.kind == "pareto":
            yield (alpha - 1) / alpha * (1 + float(rng.pareto(alpha)))
        elif jitter.kind == "lognormal" and sigma:
            yield float(np.exp(rng.normal(-sigma * sigma / 2, sigma)))
        else:
            yield 1.0
