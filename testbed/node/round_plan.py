"""The work of a round, which places a worker's local steps in the learning rate schedule.

Local steps are computed in one job, before the samples of the other workers are counted. Each step therefore stands
for its share of the round's samples. A server that samples clients sends these figures with its model.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from testbed.compute.backend import ComputeBackend
from testbed.spec.run import RunSpec

ROUND = "\0r"
"""Key of `RoundPlan.announcement` in the metadata of a message."""


class RoundPlan:
    """What a node knows about the workers of the current round."""

    def __init__(self, run: RunSpec, name: str, backend: ComputeBackend) -> None:
        self._run = run
        self._name = name
        self._backend = backend
        self.count_steps: Callable[[str], int] = lambda worker: 1
        """Function that returns the local steps of a worker. Only their ratios matter."""
        self.announcement: list[int] = []
        """The sample count at the start of the round, its number of workers, and the sum of their steps."""
        self.num_clients = len(run.network.workers)
        self.recipients: set[str] | None = None
        """The workers that got a model in this round, while a custom server is checked."""
        self._senders: set[str] = set()
        self._is_declared = False
        self._work: list[int] = []
        self._version: int | None = None
        self._total_steps = 0
        self._position = 0

    def start(self, clients: Sequence[str]) -> None:
        """Begin a round on the server. It needs no announcement as long as all workers take equal steps."""
        self._is_declared = True
        if self._work or len(clients) < self.num_clients or self._run.has_unequal_steps:
            self._work = [len(clients), sum(map(self.count_steps, clients))]
            self._version = None

    def announce(self, version: int) -> list[int]:
        """Return what a server sends with a model, if anything. A round starts with its first model."""
        if not self._work:
            return []
        if version != self._version:
            self._version = version
            self.adopt([self._backend.num_processed, *self._work])
        return self.announcement

    def on_update(self, sender: str) -> None:
        """Note a vector that the server has received. Workers that begin unasked are not sampled."""
        if self.recipients:
            self._senders.add(sender)
        else:
            self.recipients = None

    def end(self) -> bool:
        """End a round on the server, and return whether it seems to have sampled clients without declaring them."""
        self._version = None
        is_undeclared = not self._is_declared and 0 < len(self.recipients or ()) < self.num_clients
        # Only complete rounds keep the check going, because an asynchronous server answers one worker at a time.
        is_complete = not self._work and len(self._senders) == self.num_clients
        self.recipients = set() if is_complete else None
        self._senders.clear()
        self._is_declared = False
        return is_undeclared

    def adopt(self, announcement: list[int]) -> None:
        """Follow the server's announcement, which it repeats in each model of a round."""
        if announcement != self.announcement:
            self.announcement = announcement
            self._position, self.num_clients, self._total_steps = announcement

    @property
    def pace(self) -> float:
        """Steps of all the round's workers per step of this one."""
        if not self._total_steps:
            self._total_steps = sum(map(self.count_steps, self._run.network.workers))
        return self._total_steps / self.count_steps(self._name)

    def place(self, steps: int, batch_size: int) -> tuple[int, int] | None:
        """Return the sample counts that a job spans, or None if each step stands for one step of every worker."""
        if not self.announcement and not self._run.has_unequal_steps:
            return None
        start = self._position if self.announcement else self._backend.num_processed
        self._position = start + round(steps * batch_size * self.pace)
        return start, self._position
