"""Counting of rounds in runs without a dataset, which end as soon as their step time is known."""

import math

from testbed.spec.run import RunSpec

IRREGULAR_FACTOR = 8
"""Factor by which a run has more rounds if they may differ from each other."""


class RoundCounter:
    """Counter of a node's rounds. A round ends with the first new model after the node has received a vector.

    Versions would not do, since a gossiping worker can take hundreds of steps during one transfer.
    """

    def __init__(self, run: RunSpec) -> None:
        self.count = 0
        self.limit = count_required_rounds(run)
        self.has_received = False
        self._is_alone = run.algorithm.is_control or len(run.network.workers) == 1

    def end_round(self) -> bool:
        """Account for a new model, and return whether it ends a round."""
        if not (self.has_received or self._is_alone):
            return False
        self.has_received = False
        self.count += 1
        return True


def count_required_rounds(run: RunSpec) -> float:
    """Return the number of a node's rounds after which the run ends; infinite if only its time is limited."""
    if run.max_rounds is None:
        return math.inf
    if run.has_periodic_rounds:
        return run.max_rounds
    rounds = IRREGULAR_FACTOR * run.max_rounds
    if run.algorithm.traits.has_stale_updates:  # the server has a new model after each worker's update
        rounds *= math.ceil(len(run.network.workers) / 4)
    return rounds
