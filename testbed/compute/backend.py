"""What a node computes with, wherever the computing is done."""

from __future__ import annotations

from typing import Protocol

from testbed.api import Tensor, Vector
from testbed.compute.shared_memory import Job


class Computer(Protocol):
    """One node's access to the objective: one job at a time, started and then collected."""

    initial: Vector
    tensors: tuple[Tensor, ...]
    """Layout of the model's tensors in the flat vector."""
    samples: int
    """training samples that this node holds."""

    def begin(self, kind: Job, model: Vector, first: int, batch: int, steps: int, reset: bool, lr: float) -> None:
        """Start a gradient or local steps; `first` is the number of samples taken before."""
        ...

    async def done(self, due: float | None = None) -> None:
        """Wait until the job is done; `due` is when it should be, on the loop's clock. Returns at once in
        virtual time.
        """
        ...

    def collect(self) -> tuple[Vector, float]:
        """Return the resulting vector, a copy, and the loss. ComputeFailed if the job was rejected."""
        ...

    @property
    def cost(self) -> float:
        """Seconds of processor time of the job collected last."""
        ...

    @property
    def processed(self) -> int:
        """Samples that all workers together have processed."""
        ...

    def count(self, samples: int) -> None:
        """Add to the samples that this node has processed."""
        ...

    def submit_snapshot(self, node: str, time: float, version: int, model: Vector, samples: int | None = None) -> None:
        """Queue a model for evaluation. `samples` defaults to the number that all workers have processed by now."""
        ...

    def set_replica(self, node: str, time: float, version: int, model: Vector) -> None:
        """Set the worker's replica, for whenever all replicas are captured together."""
        ...
