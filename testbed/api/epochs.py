"""Rounds whose length is given in passes over the local data."""

import math
from dataclasses import dataclass, replace
from typing import Annotated, ClassVar, Self

from annotated_types import Gt, Le

from testbed.api.node import Node
from testbed.api.options import Options, RunSettings


@dataclass(frozen=True, kw_only=True)
class EpochOptions(Options):
    """Base of hyperparameters that declare `local_steps`, which adds `local_epochs` as an alternative.

    The algorithm reads only `local_steps`. Before a role starts, that is set to ceil(`local_epochs` n / batch size),
    where n is the worker's number of samples or, on other nodes, the mean over the workers.
    """

    local_epochs: Annotated[float, Gt(0), Le(1_000_000)] | None = None
    """Passes over a worker's data per round, instead of `local_steps`."""
    equal_steps: ClassVar[bool] = False
    """Whether workers also use the mean number of samples, because they need the same `local_steps`."""
    workers_share_rounds: ClassVar[bool | None] = None
    """Whether workers wait for each other's rounds. By default they do, unless the family is `asynchronous` or the
    traits declare stale updates.
    """

    def count_steps(self, node: Node, worker: str) -> int:
        """Return the number of local steps of a worker.

        Args:
            node: Any node.
            worker: Name of the worker. Any other name gives the number for a worker with the mean number of samples.
        """
        if self.local_epochs is None:
            return int(self.local_steps)  # type: ignore[attr-defined]
        workers = [worker] if worker in node.workers and not self.equal_steps else node.workers
        samples = sum(map(node.count_samples, workers)) / len(workers)
        return max(math.ceil(self.local_epochs * samples / node.batch_size - 1e-9), 1)

    def resolve(self, node: Node) -> Self:
        """Return the hyperparameters with the `local_steps` of a node. The engine calls this.

        Args:
            node: Node whose role is about to start.
        """
        if self.local_epochs is None:
            return self
        return replace(self, local_steps=self.count_steps(node, node.name))  # type: ignore[call-arg]

    def check(self, run: RunSettings) -> None:
        """Reject experiments that set both lengths."""
        super().check(run)
        if self.local_epochs is not None and "local_steps" in run.given:
            raise ValueError("local_steps and local_epochs both set the length of a round; remove one")
