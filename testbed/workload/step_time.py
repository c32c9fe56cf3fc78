"""Computing times of mini-batches: the model of a worker's speed."""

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
    """Step times of one worker: step x slowdown x jitter x the factor of stragglers and changes at its beginning."""

    def __init__(self, compute: Compute, batch: int, rank: int, seed: int) -> None:
        self._compute, self._batch = compute, batch
        self._jitter = jitter_factors(compute.jitter, jitter_stream(seed, rank))
        self._slowdown = compute.slowdown[rank] if compute.slowdown else 1.0
        self._changes = [change for change in compute.changes if change.rank == rank]
        self._phases: Phases | None = None
        if compute.stragglers:
            self._phases = Phases(compute.stragglers, stream(seed, Purpose.STRAGGLERS, rank))

    def following(self, steps: int, size: int, begin: float, real: float | None = None) -> float:
        """Total seconds of the next `steps` steps of `size` samples each, the first of which begins at `begin`.

        `real` is their measured total on this machine, if that is to be used instead of the model.
        """
        compute = self._compute
        if real is None:
            usual = compute.step * self._slowdown
            fixed = compute.base / compute.step if compute.base else 0.0
            share = fixed + (1 - fixed) * (size / self._batch)
        else:
            usual, share = real / steps * self._slowdown, 1.0
        times: list[float] = []
        moment = begin
        for _ in range(steps):
            times.append(usual * next(self._jitter) * self.slow(moment))
            moment += times[-1] * share
        return sum(times) * share

    def schedule(self, steps: int, until: float) -> tuple[list[float], list[tuple[float, float]]]:
        """Return the seconds of the next steps at the usual speed, and the slowdown factors with their beginnings."""
        turns = {0.0, *(self._phases.turns(until) if self._phases else ())}
        for change in self._changes:
            turns |= {change.at, *([] if change.lasts is None else [change.at + change.lasts])}
        usual = self._compute.step * self._slowdown
        return [usual * next(self._jitter) for _ in range(steps)], [(turn, self.slow(turn)) for turn in sorted(turns)]

    def slow(self, moment: float) -> float:
        """Slowdown factor at a moment, from stragglers and changes."""
        factor = self._phases.slow(moment) if self._phases else 1.0
        for change in self._changes:
            if change.at <= moment and (change.lasts is None or moment < change.at + change.lasts):
                factor *= change.slow
        return factor


class Phases:
    """Slow and normal phases of one straggler, drawn lazily from its random stream.

    It is as likely to be slow at the start as at any other moment.
    """

    def __init__(self, stragglers: Stragglers, rng: np.random.Generator) -> None:
        self._stragglers, self._rng = stragglers, rng
        begins_slow = rng.random() * (stragglers.on + stragglers.off) < stragglers.on
        self._turns = [0.0] if begins_slow else [0.0, 0.0]
        """Times in seconds at which it becomes slow, normal, slow, and so on."""

    def slow(self, moment: float) -> float:
        """Slowdown factor at a moment."""
        while self._turns[-1] <= moment:
            mean = self._stragglers.on if len(self._turns) % 2 else self._stragglers.off
            self._turns.append(self._turns[-1] + float(self._rng.exponential(mean)))
        return self._stragglers.slow if bisect_right(self._turns, moment) % 2 else 1.0

    def turns(self, until: float) -> list[float]:
        """The times until then at which it becomes slow or normal."""
        self.slow(until)
        return [turn for turn in self._turns if turn <= until]


def jitter_factors(jitter: Jitter, rng: np.random.Generator) -> Iterator[float]:
    """Yield a factor for each step, without end. Their mean is 1, so jitter alone makes no worker slower on average.

    Lognormal: exp(N(-sigma^2/2, sigma)). Pareto: (alpha-1)/alpha at least, and more than x times that with probability
    x^-alpha. Trace: the measured factors in order from a random one on, which preserves their correlation.
    """
    sigma, alpha = jitter.sigma, jitter.alpha
    if jitter.kind == "trace":
        first = int(rng.integers(len(jitter.trace)))
        yield from cycle(jitter.trace[first:] + jitter.trace[:first])
    while True:
        if jitter.kind == "pareto":
            yield (alpha - 1) / alpha * (1 + float(rng.pareto(alpha)))
        elif jitter.kind == "lognormal" and sigma:
            yield float(np.exp(rng.normal(-sigma * sigma / 2, sigma)))
        else:
            yield 1.0
