"""Estimated machine time of runs, to start the longest first and to forecast when all are done.

An estimate from the spec puts runs in order; finished runs show how far it is off.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Sequence
from statistics import median

from testbed.spec.run import RunSpec
from testbed.workload.datasets.registry import source
from testbed.workload.layout import model_bytes

STARTUP = 3.0
"""seconds until a guest begins to train."""
PROGRAMS = 30.0
"""seconds of a run of programs, of which only their start is known."""
PER_PARAMETER = 1e-9
"""seconds of processor time per parameter for the gradient of one sample; convolutions take many times that."""
PER_BYTE = 1 / 150e6
"""seconds per byte that crosses an emulated network."""
EVALUATION = 1000
"""training samples that take roughly as long as one evaluation."""


def estimate(run: RunSpec) -> float:
    """Estimate a run's machine seconds, up to a factor that is much the same for similar runs."""
    if run.algorithm.programs:
        return PROGRAMS
    load, workers = run.workload, len(run.network.workers)
    size = model_bytes(load.model, load.data)
    slowdowns = run.compute.slowdown or (1.0,) * workers
    steps = sum(run.horizon.time / (max(run.compute.step, 1e-3) * slow) for slow in slowdowns)
    rounds = math.inf
    if run.last_round is not None:
        rounds = run.last_round * workers
        steps = min(steps, rounds * run.algorithm.hyper.get("local_steps", 1))
    steps = min(steps, (run.last_sample or math.inf) / load.batch)
    evaluations = run.horizon.time / run.horizon.evaluate_every
    samples = load.batch * steps + EVALUATION * evaluations * (1 if source(load.data).classes else 0.1)
    capacity = sum((channel.rate or 1e9) / 8 for link in run.network.links for channel in link.ports.values())
    sent = min(capacity * run.horizon.time, 2 * min(steps, rounds) * (size + load.padding(size, size)))
    return STARTUP + samples * size / 4 * PER_PARAMETER + sent * PER_BYTE * (run.engine != "sim")


class Forecast:
    """Forecasts machine seconds of runs, more accurately the more have finished."""

    def __init__(self) -> None:
        self._known: dict[tuple[str, str], list[float]] = defaultdict(list)
        self._scales: dict[tuple[str, str], float] = {}
        """The median of each list in `_known`."""

    @property
    def learnt(self) -> bool:
        """Whether it has learnt from any finished run."""
        return bool(self._known)

    def learn(self, run: RunSpec, seconds: float) -> None:
        """Learn from a finished run that took `seconds`."""
        scale = seconds / estimate(run)
        for key in ((run.engine, run.algorithm.name), (run.engine, "")):
            self._known[key].append(scale)
            self._scales[key] = median(self._known[key])

    def scale(self, run: RunSpec) -> float:
        """Return what the estimate of a run has to be multiplied by."""
        return self._scales.get((run.engine, run.algorithm.name)) or self._scales.get((run.engine, "")) or 1.0

    def seconds(self, run: RunSpec) -> float:
        """Forecast the machine seconds of one run."""
        return estimate(run) * self.scale(run)

    def makespan(self, runs: Sequence[RunSpec], at_once: int) -> float:
        """Forecast the seconds until all these runs are done, with `at_once` of them in parallel."""
        return makespan([self.seconds(run) for run in runs], at_once)


def makespan(each: Sequence[float], at_once: int) -> float:
    """Return the least seconds for runs that take `each`, with `at_once` of them in parallel."""
    return max([0.0, sum(each) / at_once, *each])
