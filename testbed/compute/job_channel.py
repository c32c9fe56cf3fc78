"""Base class for submitting jobs through a shared-memory slot."""

from abc import ABC, abstractmethod

from testbed.api import ComputeError, DivergenceError, Vector
from testbed.compute.shared_memory import Job, Slot, Status


class JobChannel(ABC):
    """Submission and completion channel for one slot. At most one job is in progress at a time."""

    pauses_clock = False
    """Whether the run's clock is paused while waiting for a job."""

    def __init__(self, slot: Slot) -> None:
        self.slot = slot

    def submit(
        self, job: Job, *, rank: int = 0, offset: int = 0, steps: int = 0, batch_size: int = 0, reset: bool = True,
        lr: float = 0.0,
    ) -> None:  # fmt: skip
        """Start a job whose input vector is already in the slot."""
        header = self.slot.header
        header[Slot.KIND], header[Slot.RANK] = job, rank
        header[Slot.OFFSET], header[Slot.STEPS] = offset, steps
        header[Slot.BATCH_SIZE], header[Slot.RESET] = batch_size, reset
        self.slot.floats[Slot.LR] = lr
        self._start()

    def wait(self) -> Vector:
        """Block until the job finishes and return its output, which is valid until the next job.

        Raises:
            ComputeError: If the job failed.
            OSError: If the compute service has exited.
        """
        self._block()
        if (status := self.slot.header[Slot.STATUS]) != Status.OK:
            raise (DivergenceError if status == Status.DIVERGED else ComputeError)(self.slot.text)
        return self.slot.output

    async def wait_async(self) -> None:
        """Wait for the job without blocking the event loop. Returns immediately if waiting pauses the clock."""
        return

    @property
    def busy(self) -> bool:
        """Whether a job is in progress. Always False if waiting pauses the clock."""
        return False

    @abstractmethod
    def _start(self) -> None: ...

    @abstractmethod
    def _block(self) -> None: ...
