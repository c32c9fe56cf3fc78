"""Training objective over a flat parameter vector: gradients, local steps and evaluation."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Any

import numpy as np
import numpy.typing as npt

from testbed.api import Vector
from testbed.spec.run import RunSpec, Workload
from testbed.workload.backends.base import make_model_backend
from testbed.workload.datasets.base import Array, Dataset, Modality
from testbed.workload.datasets.registry import get_dataset_info, load_dataset
from testbed.workload.layout import get_layout, get_layout_path
from testbed.workload.optimiser import Optimiser
from testbed.workload.partition.iid_sampling import BatchSampler
from testbed.workload.partition.shards import partition_dataset
from testbed.workload.per_worker_eval import ScoreSums, Strata
from testbed.workload.validation import replace_test_set, select_validation, subsample_test_set

BN_SAMPLES = 1000
"""Number of evenly spaced training samples used to recompute BatchNorm statistics."""
BN_BATCH_SIZE = 100
MAX_CACHE_BYTES = 100_000_000
"""Maximum size of the preprocessed test inputs that are cached between evaluations."""


class NonFiniteError(Exception):
    """Raised when the loss or a model contains NaN or infinity."""


DIVERGENCE_PATTERN = re.compile(r"the loss is (nan|inf)|(numbers|values) that are not finite")
"""Pattern that identifies divergence in the stored failure reason of a run, in all released wordings."""


class Objective:
    """Loss function of a workload whose data is partitioned across workers."""

    def __init__(
        self, workload: Workload, workers: int, seed: int, sites: Sequence[int] = (), device: str = "cpu"
    ) -> None:
        """Load the dataset, build the model and partition the data.

        Args:
            workload: Dataset, model and optimiser settings.
            workers: Number of workers.
            seed: Seed for the initial weights, the partition and the sample order.
            sites: Site index of each worker in rank order, for partitioning by site.
            device: PyTorch device.
        """
        self.workload = workload
        dataset = load_dataset(workload.data)
        self.data: Dataset = subsample_test_set(replace_test_set(dataset, select_validation(workload, dataset, seed)))
        """Dataset. In a tuning trial, the validation split replaces the test set."""
        self._info = get_dataset_info(workload.data)
        self._net = make_model_backend(workload.model, self._info, seed, device)
        self.initial: Vector = self._net.initial
        self.dimension = len(self.initial)
        self.tensors = get_layout(workload.model, workload.data)
        if self.dimension != self.tensors[-1].stop:  # code that the model imports has changed
            get_layout_path(workload.model, workload.data).unlink(missing_ok=True)
            message = f"{workload.model} now has {self.dimension} parameters instead of {self.tensors[-1].stop}"
            raise ValueError(f"{message}; the stale layout was deleted, so rerun the command")
        self.parts = partition_dataset(workload, self.data, sites or range(workers), seed)
        self._batches = [BatchSampler(shard, workload.batch_size, seed, i) for i, shard in enumerate(self.parts)]
        self.strata = Strata(workload.partition, self._info, self.data, self.parts)
        self._mean = np.array(self.data.mean, np.float32).reshape(-1, 1, 1)
        self._std = np.array(self.data.std, np.float32).reshape(-1, 1, 1)
        self._test_cache: Array | None = None

    @classmethod
    def from_run(cls, run: RunSpec) -> Objective:
        """Create the objective of a run."""
        return cls(run.workload, len(run.network.workers), run.seed, run.sites, run.torch.device)

    # Preprocessing

    def _preprocess(self, raw: Array) -> Array:
        """Convert raw samples to model inputs, normalising images."""
        if self._info.kind is Modality.TEXT:
            return raw.astype(np.int64)
        inputs = raw.astype(np.float32).reshape(-1, *self._info.shape)
        if self._info.kind is Modality.IMAGE:
            inputs /= np.float32(self.data.scale)
            inputs -= self._mean
            inputs /= self._std
        return inputs

    def _get_test_inputs(self, start: int, stop: int) -> Array:
        raw = self.data.test_inputs
        if 4 * raw.size > MAX_CACHE_BYTES:
            return self._preprocess(raw[start:stop])
        if self._test_cache is None:
            self._test_cache = self._preprocess(raw)
        return self._test_cache[start:stop]

    # Training

    def compute_gradient(
        self, model: Vector, indices: npt.NDArray[np.int64], *, raw: bool = False
    ) -> tuple[Vector, float]:
        """Compute the mean gradient and loss of the given training samples.

        Args:
            model: Flat parameter vector.
            indices: Indices into the training set.
            raw: Whether to skip gradient clipping and the L2 penalty.

        Returns:
            The gradient, which is valid until the next call, and the loss.

        Raises:
            NonFiniteError: If the loss is NaN or infinite.
        """
        workload = self.workload
        inputs, labels = self._preprocess(self.data.train_inputs[indices]), self.data.train_labels[indices]
        gradient, loss = self._net.compute_gradient(model, inputs, labels)
        if not np.isfinite(loss):
            raise NonFiniteError(f"the loss is {loss}; a smaller lr than {workload.lr} may help")
        if raw:
            return gradient, loss
        optimiser = Optimiser(workload)
        return optimiser.regularise(model, optimiser.clip(gradient)), loss

    def raw_gradient(self, model: Vector, rank: int, start: int, batch_size: int) -> tuple[Vector, float]:
        """Compute `gradient` without clipping or the L2 penalty."""
        return self.compute_gradient(model, self._batches[rank].take(start, batch_size), raw=True)

    def gradient(self, model: Vector, rank: int, start: int, batch_size: int | None = None) -> tuple[Vector, float]:
        """Compute the mean gradient and loss on a worker's mini-batch.

        Args:
            model: Flat parameter vector.
            rank: Rank of the worker.
            start: Offset in the worker's sample stream.
            batch_size: Batch size. Defaults to `workload.batch_size`.

        Returns:
            The gradient, which is valid until the next call, and the loss.
        """
        return self.compute_gradient(model, self._batches[rank].take(start, batch_size or self.workload.batch_size))

    def train(
        self, model: Vector, rank: int, start: int, steps: int, batch_size: int | None = None,
        optimiser: Optimiser | None = None, lr: float | Sequence[float] | None = None,
    ) -> tuple[Vector, float]:  # fmt: skip
        """Run local training steps on a copy of the model.

        Args:
            model: Flat parameter vector.
            rank: Rank of the worker.
            start: Offset in the worker's sample stream.
            steps: Number of steps.
            batch_size: Batch size. Defaults to `workload.batch_size`.
            optimiser: Optimiser whose state is updated in place. Defaults to a new one.
            lr: Constant or per-step learning rate. Defaults to the workload's initial rate.

        Returns:
            The updated model and the mean loss of the last step.
        """
        size, rate = batch_size or self.workload.batch_size, self.workload.lr if lr is None else lr
        rates = [rate] * steps if isinstance(rate, float) else rate
        optimiser = optimiser or Optimiser(self.workload)
        updated, loss = model.copy(), 0.0
        for step in range(steps):
            gradient, loss = self.gradient(updated, rank, start + step * size, size)
            optimiser.step(updated, gradient, rates[step])
        return updated, loss

    def warm_up(self) -> None:
        """Compute one untimed gradient, since the first call is several times slower."""
        self.gradient(self.initial, 0, 0)

    # Evaluation

    def recalibrate(self, model: Vector) -> list[Any]:
        """Recompute the model's BatchNorm statistics. The result is empty if it has no such layers."""
        return self._net.recalibrate(model, self._iter_calibration_batches())

    def _iter_calibration_batches(self) -> Iterator[Array]:
        """Yield batches of training inputs from all workers."""
        samples = np.sort(np.concatenate(self.parts))
        indices = samples[np.linspace(0, len(samples) - 1, min(BN_SAMPLES, len(samples))).astype(np.int64)]
        shuffled = np.random.default_rng(0).permutation(indices)  # datasets are often sorted by label
        for batch in np.array_split(shuffled, max(1, len(shuffled) // BN_BATCH_SIZE)):
            yield self._preprocess(self.data.train_inputs[batch])

    def evaluate(self, model: Vector, start: int, stop: int, statistics: Sequence[Any] = ()) -> ScoreSums:
        """Sum the losses and correct predictions over the test samples in [start, stop).

        `statistics` is the result of `recalibrate` for this model.
        """
        labels = self.data.test_labels[start:stop]
        losses, correct = self._net.evaluate(model, self._get_test_inputs(start, stop), labels, statistics)
        return self.strata.accumulate(losses.astype(np.float64), correct.astype(np.float64), start)
