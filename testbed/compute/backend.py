"""Interface through which a node runs gradient and training jobs."""

from collections import Counter
from collections.abc import Callable
from typing import Protocol

from testbed.api import Layer, Tensor, Vector
from testbed.compute.shared_memory import Job
from testbed.spec.run import Workload
from testbed.workload.optimiser import Optimiser, StepCallback
from testbed.workload.schedule import Span
lazy from testbed.workload.objective import Objective


class ComputeBackend(Protocol):
    """Compute backend of a node. At most one job is in progress at a time."""

    initial: Vector
    tensors: tuple[Tensor, ...]
    """Layout of the model's tensors in the flat vector."""
    dataset_size: int
    """Number of training samples assigned to this node."""
    span: Span
    """The part of the schedule that the next job covers."""

    @property
    def objective(self) -> Objective | None:
        """The workload, if it is loaded in the node's process."""

    def make_optimiser(
        self, workload: Workload, on_step: StepCallback | None, count_samples: Callable[[], int]
    ) -> Optimiser:
        """Return a new optimiser for an algorithm's own steps. `count_samples` gives their position in the schedule."""

    def get_scheduler_factor(self, step: int) -> float:
        """Return the factor by which the workload's PyTorch scheduler multiplies the learning rate at a step."""

    def expect_samples(self, samples: int, time: float) -> None:
        """Declare the samples of this node's current job, and the time at which it ends."""

    def count_due(self, time: float) -> int:
        """Return the samples of all jobs that end at `time`, but have not been counted yet."""

    def complete_rounds(self, count: int) -> None:
        """Note that this node has completed some number of rounds."""

    @property
    def num_rounds(self) -> int:
        """The highest such number of any node."""

    def count_samples(self, rank: int) -> int:
        """Return the number of training samples of any worker."""

    def get_layers(self) -> tuple[Layer, ...]:
        """Return the layers of the payload model or the trained model."""

    async def compute_for(self, rank: int, job: Job, model: Vector, offset: int, size: int) -> tuple[Vector, float]:
        """Run a gradient job on `size` samples of any worker, and return what `collect` would."""

    def add_samples_of(self, rank: int, samples: int) -> None:
        """Count the samples of a worker on which `compute_for` has trained."""

    def report_round(self, version: int) -> None:
        """Note the version of the node's latest model, for the progress display."""

    def get_oldest_round(self) -> int | None:
        """Return the lowest version among the workers' replicas, if there are any."""

    def count_train_jobs(self) -> Counter[int]:
        """Return the number of training jobs that each worker on this machine has started, by rank."""

    def add_busy_time(self, seconds: float) -> None:
        """Count compute time without a job, for the progress display."""

    def submit(self, job: Job, model: Vector, offset: int, batch_size: int, steps: int, reset: bool, lr: float) -> None:
        """Start a gradient or training job at `offset` in the worker's sample stream."""

    async def wait(self, due: float | None = None) -> None:
        """Wait for the job to finish. Returns immediately in virtual time.

        `due` is the modelled completion time on the event loop's clock.
        """

    def collect(self) -> tuple[Vector, float]:
        """Return a copy of the result vector, and the loss.

        Raises:
            ComputeError: If the job failed.
        """

    @property
    def cpu_time(self) -> float:
        """CPU time of the last collected job, in seconds."""

    @property
    def num_processed(self) -> int:
        """Number of samples processed by all workers."""

    def add_samples(self, samples: int) -> None:
        """Increase this node's count of processed samples."""

    def submit_snapshot(
        self, node: str, time: float, version: int, model: Vector, samples: int | None = None,
        distance: float | None = None,
    ) -> None:  # fmt: skip
        """Queue a model for evaluation. `samples` defaults to `num_processed`. See `Snapshot.distance`."""

    def set_replica(self, node: str, time: float, version: int, model: Vector) -> None:
        """Store the worker's replica for the next capture of all replicas."""
