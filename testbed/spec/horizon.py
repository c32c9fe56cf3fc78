"""When a run ends, and how often its models are evaluated."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

NOTICE = 0.01
"""seconds that a run goes on after its last round or sample, while everybody is told; enough on a virtual clock."""
ROUNDING = 1e-12
"""relative error of a product: three times 0.4 is a little more than 1.2."""
CONSENSUS, WORKERS = "consensus", "workers"
SCORES = {CONSENSUS: "score of the consensus (averaged) model", WORKERS: "mean score of the workers' own models"}
"""The two ways to score a decentralised method, with their descriptions."""


@dataclass(frozen=True)
class Horizon:
    """When a run ends and how often its models are evaluated."""

    time: float
    """seconds of virtual time."""
    evaluate_every: float
    """seconds between evaluated snapshots."""
    target: float
    """value of the metric that algorithms are to reach; percentages are 0 to 1."""
    metric: str = "accuracy"
    """One of `testbed.spec.metric.METRICS`."""
    until_target: bool = False
    """Whether the run ends soon after the target has been sustained."""
    rounds: int | None = None
    """The run ends after so many rounds, as the algorithm counts them; None if it goes on."""
    samples: int | None = None
    """The run ends once all workers together have processed so many; None if it goes on."""
    score: str = CONSENSUS
    """The key of `SCORES` that is compared with the target if every worker has its own model."""
    sustain: int = 1
    """The number of consecutive evaluations that must meet the target. The first of them gives the time to target."""

    def instants(self) -> Iterator[float]:
        """The times of evaluation: every `evaluate_every` seconds after the start, up to and including the horizon."""
        number = 1
        while (time := number * self.evaluate_every) <= self.time * (1 + ROUNDING):
            yield min(time, self.time)
            number += 1

    def evaluates_each_worker(self, time: float) -> bool:
        """Whether every worker's own model is evaluated too at that instant: at every fifth, and at the last."""
        return round(time / self.evaluate_every) % 5 == 0 or time + self.evaluate_every > self.time
