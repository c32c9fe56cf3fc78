"""The average of the workers' models, which a server supplies for `score: average`.

The built-in servers with stale updates supply these models:

    nbsync, overlap_fedavg   those that the round's workers trained, with the weights of the update
    fedasync, fedbuff        the latest that each live worker trained, weighted by staleness;
                             with `fraction`, those in FedBuff's buffer
    hermes                   the latest that each live worker sent, weighted by inverse loss
    async_diloco             the latest that each live worker trained, with equal weights
    asynchronous hips        the latest that each live region trained, weighted by its workers
    asgd, fair_asgd, ssp,    for each live worker, the server's model after its latest gradient, with equal weights
    gssp, groups_in_turn
"""

from collections.abc import Callable, Mapping
from functools import partial
from typing import NamedTuple

from testbed.api import Vector, weighted_mean
from testbed.api.datatypes import Average
from testbed.node.placement import Participants
from testbed.spec.run import RunSpec


class _Entry(NamedTuple):
    model: Vector
    weight: float
    host: str
    time: float


class AverageModel:
    """The latest model of each worker that has reported to a server.

    Args:
        run: The run, whose outages determine which models still count.
        participants: The nodes of the run.
        check_model: Function that raises an error if a vector is not a model.
    """

    def __init__(self, run: RunSpec, participants: Participants, check_model: Callable[[Vector], None]) -> None:
        self._run = run
        self._participants = participants
        self._check_model = check_model
        self._latest: dict[str, _Entry] = {}

    def update(self, average: Average | None, global_model: Vector, now: float) -> Callable[[], Vector]:
        """Record the `average` argument of `Node.snapshot`.

        Most versions are never evaluated, so the average is computed on demand.

        Returns:
            A function that returns the average at this moment. Without any live worker's model, it is `global_model`.
        """
        if isinstance(average, Mapping):
            for worker, item in average.items():
                self._record(worker, item, now)
        elif average is not None:
            self._check_model(average)
            vector = average.copy()
            return lambda: vector
        return partial(self._compute_mean, list(self._latest.values()), global_model, now)

    def _record(self, worker: str, item: Vector | tuple[Vector, float], now: float) -> None:
        model, weight = item if isinstance(item, tuple) else (item, 1.0)
        host = self._participants.get_host(worker)
        if host is None:
            raise ValueError(f"average: {worker!r} is not a node of this run; use the sender of the model as its key")
        if not weight >= 0:
            raise ValueError(f"average: the weight of {worker} must not be negative, got {weight}")
        self._check_model(model)
        self._latest[worker] = _Entry(model.copy(), float(weight), host, now)

    def _compute_mean(self, entries: list[_Entry], global_model: Vector, now: float) -> Vector:
        # As for replicas, a model from before an outage does not count.
        live = [entry for entry in entries if not self._run.has_outage(entry.host, entry.time, now)]
        if not any(entry.weight for entry in live):
            return global_model
        return weighted_mean([entry.model for entry in live], [entry.weight for entry in live])
