"""How a node has the job in its slot done, wherever it is computed."""

from __future__ import annotations

from abc import ABC, abstractmethod

from testbed.api import ComputeFailed, Vector
from testbed.compute.shared_memory import Job, Slot, Status


class Bell(ABC):
    """The doorbell of one slot, which asks for a job to be done; a slot has one job in progress at a time."""

    stops_clock = False
    """Whether waiting for a job takes no time of the run."""

    def __init__(self, slot: Slot) -> None:
        self.slot = slot

    def ring(
        self, kind: Job, *, rank: int = 0, first: int = 0, steps: int = 0, batch: int = 0, reset: bool = True,
        lr: float = 0.0,
    ) -> None:  # fmt: skip
        """Start a job whose vector is already in the slot."""
        numbers = self.slot.integers
        numbers[Slot.KIND], numbers[Slot.RANK] = kind, rank
        numbers[Slot.FIRST], numbers[Slot.STEPS] = first, steps
        numbers[Slot.BATCH], numbers[Slot.RESET] = batch, reset
        self.slot.floats[Slot.LR] = lr
        self._start()

    def wait(self) -> Vector:
        """Block until the job is done; return the resulting vector, valid until the next ring.

        ComputeFailed with the reason if the job failed; OSError if nobody computes any more.
        """
        self._block()
        if self.slot.integers[Slot.STATUS] != Status.OK:
            raise ComputeFailed(self.slot.text)
        return self.slot.made

    async def done(self) -> None:
        """Let other tasks run until the job is done; returns at once if the clock is stopped meanwhile."""
        return

    @property
    def busy(self) -> bool:
        """Whether a job is still in progress; never the case if the clock is stopped meanwhile."""
        return False

    @abstractmethod
    def _start(self) -> None: ...

    @abstractmethod
    def _block(self) -> None: ...
