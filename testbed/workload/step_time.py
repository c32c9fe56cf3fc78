"""Model of a worker's compute time per mini-batch."""

from bisect import bisect_right
from collections.abc import Iterator
from itertools import cycle

import numpy as np

from testbed.spec.rng import RngStream, make_rng
from testbed.spec.run import Compute, Jitter, Stragglers
from testbed.workload.partition.iid_sampling import make_jitter_rng

JITTER_BATCH = 64
"""Lognormal multipliers drawn per call, which yields the same sequence as drawing them one by one."""


class StepTimeSampler:
    """Step time model of one worker.

    A step takes step * slowdown * jitter, scaled by the straggler phase and scheduled changes in effect at its start.
    """

    def __init__(self, compute: Compute, batch_size: int, rank: int, seed: int) -> None:
        self._compute, self._batch_size = compute, batch_size
        self._jitter = sample_jitter(compute.jitter, make_jitter_rng(seed, rank))
        self._slowdown = compute.slowdown[rank] if compute.slowdown else 1.0
        self._changes = [change for change in compute.changes if change.rank == rank]
        self._measured = 0.0
        self._phases: StragglerPhases | None = None
        if compute.stragglers:
            self._phases = StragglerPhases(compute.stragglers, make_rng(seed, RngStream.STRAGGLERS, rank))

    def sample_duration(self, steps: int, size: float, start: float, measured: float | None = None) -> float:
        """Sample the total duration in seconds of the next `steps` steps of `size` samples, from time `start`.

        If `measured` is given, it replaces the nominal duration of these steps.
        """
        compute = self._compute
        if measured is None:
            nominal = compute.step * self._slowdown
            scale = self._get_scale(size)
        else:
            nominal, scale = measured / steps * self._slowdown, 1.0
            self._measured = nominal
        times: list[float] = []
        time = start
        for _ in range(steps):
            times.append(nominal * next(self._jitter) * self.get_slowdown(time))
            time += times[-1] * scale
        return sum(times) * scale

    def _get_scale(self, size: float) -> float:
        """Return the duration of a step of `size` samples, relative to that of the workload's batch."""
        fixed_fraction = self._compute.base / self._compute.step if self._compute.base else 0.0
        return fixed_fraction + (1 - fixed_fraction) * (size / self._batch_size)

    def estimate_duration(self, size: int, start: float) -> float:
        """Return the expected seconds of a step at the worker's current speed. A measured one is like the last."""
        nominal = self._measured or self._compute.step * self._slowdown * self._get_scale(size)
        return nominal * self.get_slowdown(start)

    def sample_schedule(self, steps: int, until: float) -> tuple[list[float], list[tuple[float, float]]]:
        """Sample step times without dynamic slowdowns, and return them with a list of (time, slowdown) changes."""
        transitions = {0.0, *(self._phases.get_transitions(until) if self._phases else ())}
        for change in self._changes:
            transitions |= {change.at, *([] if change.duration is None else [change.at + change.duration])}
        nominal = self._compute.step * self._slowdown
        durations = [nominal * next(self._jitter) for _ in range(steps)]
        return durations, [(time, self.get_slowdown(time)) for time in sorted(transitions)]

    def get_slowdown(self, time: float) -> float:
        """Return the combined slowdown from straggling and scheduled changes at `time`."""
        factor = self._phases.get_slowdown(time) if self._phases else 1.0
        for change in self._changes:
            if change.at <= time and (change.duration is None or time < change.at + change.duration):
                factor *= change.slowdown
        return factor


class StragglerPhases:
    """Alternating slow and normal phases of a straggler, sampled lazily.

    The initial phase is drawn from the stationary distribution.
    """

    def __init__(self, stragglers: Stragglers, rng: np.random.Generator) -> None:
        self._stragglers, self._rng = stragglers, rng
        starts_slow = rng.random() * (stragglers.on + stragglers.off) < stragglers.on
        self._transitions = [0.0] if starts_slow else [0.0, 0.0]
        """Start times of the phases in seconds, beginning with a slow phase."""

    def get_slowdown(self, time: float) -> float:
        """Return the slowdown factor at `time`."""
        while self._transitions[-1] <= time:
            mean = self._stragglers.on if len(self._transitions) % 2 else self._stragglers.off
            self._transitions.append(self._transitions[-1] + float(self._rng.exponential(mean)))
        return self._stragglers.slowdown if bisect_right(self._transitions, time) % 2 else 1.0

    def get_transitions(self, until: float) -> list[float]:
        """Return the phase transition times up to `until`."""
        self.get_slowdown(until)
        return [time for time in self._transitions if time <= until]


def sample_jitter(jitter: Jitter, rng: np.random.Generator) -> Iterator[float]:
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
            yield from np.exp(rng.normal(-sigma * sigma / 2, sigma, JITTER_BATCH)).tolist()
        else:
            yield 1.0
