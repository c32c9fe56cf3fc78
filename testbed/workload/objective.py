"""Training objective of a model given as one flat vector: gradients, local steps and evaluation."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Any

import numpy as np
import numpy.typing as npt

from testbed.api import Vector
from testbed.spec.run import RunSpec, Workload
from testbed.workload.backends.base import make_net
from testbed.workload.datasets.base import Array, Data, Kind
from testbed.workload.datasets.registry import load, source
from testbed.workload.layout import layout_path, tensors
from testbed.workload.optimiser import Optimiser
from testbed.workload.partition.iid import Batches
from testbed.workload.partition.shards import worker_parts
from testbed.workload.per_worker_eval import ScoreSums, Strata
from testbed.workload.validation import held_out, with_fewer_texts, with_test_samples

RECALIBRATION = 1000
"""training samples, evenly spaced, from which BatchNorm's statistics are computed."""
RECALIBRATION_BATCH = 100
MOST_KEPT = 100_000_000
"""bytes of test inputs that are kept as numbers, so that they need not be converted for each evaluation."""


class NotFinite(Exception):
    """The loss is NaN or infinite."""


DIVERGED = re.compile(r"the loss is (nan|inf)|(numbers|values) that are not finite")
"""What is found in the reason of a failed run if its training diverged."""


class Objective:
    """The loss of one workload, its data split over workers."""

    def __init__(
        self, workload: Workload, workers: int, seed: int, sites: Sequence[int] = (), device: str = "cpu"
    ) -> None:
        """`sites` holds the number of each worker's site in rank order; it matters if data is split by site."""
        self.workload = workload
        whole = load(workload.data)
        self.data: Data = with_fewer_texts(with_test_samples(whole, held_out(workload, whole, seed)))
        """In a trial, the held-out samples replace the test set."""
        self._source = source(workload.data)
        self._net = make_net(workload.model, self._source, seed, device)
        self.initial: Vector = self._net.initial
        self.dimension = len(self.initial)
        self.tensors = tensors(workload.model, workload.data)
        if self.dimension != self.tensors[-1].stop:  # code that the model imports has changed
            layout_path(workload.model, workload.data).unlink(missing_ok=True)
            fault = f"{workload.model} now has {self.dimension} parameters instead of {self.tensors[-1].stop}"
            raise ValueError(f"{fault}; run again, as its outdated layout has been deleted")
        self.parts = worker_parts(workload, self.data, sites or range(workers), seed)
        self._batches = [Batches(part, workload.batch, seed, rank) for rank, part in enumerate(self.parts)]
        self.strata = Strata(workload.partition, self._source, self.data, self.parts)
        self._mean, self._deviation = (
            np.array(each, np.float32).reshape(-1, 1, 1) for each in (self.data.mean, self.data.deviation)
        )
        self._tested: Array | None = None

    @classmethod
    def of(cls, run: RunSpec) -> Objective:
        """The objective of a run."""
        return cls(run.workload, len(run.network.workers), run.seed, run.sites, run.torch.device)

    # Samples

    def _inputs(self, raw: Array) -> Array:
        """Convert samples to the numbers that the model takes."""
        if self._source.kind is Kind.TEXT:
            return raw.astype(np.int64)
        numbers = raw.astype(np.float32).reshape(-1, *self._source.shape)
        if self._source.kind is Kind.IMAGE:
            numbers /= np.float32(self.data.scale)
            numbers -= self._mean
            numbers /= self._deviation
        return numbers

    def _test_inputs(self, first: int, last: int) -> Array:
        raw = self.data.test_inputs
        if 4 * raw.size > MOST_KEPT:
            return self._inputs(raw[first:last])
        if self._tested is None:
            self._tested = self._inputs(raw)
        return self._tested[first:last]

    # Training

    def gradient_of(self, model: Vector, chosen: npt.NDArray[np.int64], *, raw: bool = False) -> tuple[Vector, float]:
        """Mean gradient and mean loss of any samples; the vector is valid until the next call.

        Unless it is `raw`, the gradient is clipped and contains the L2 penalty.
        """
        workload = self.workload
        inputs, labels = self._inputs(self.data.train_inputs[chosen]), self.data.train_labels[chosen]
        gradient, loss = self._net.gradient(model, inputs, labels)
        if not np.isfinite(loss):
            raise NotFinite(f"the loss is {loss}; a smaller lr than {workload.lr} may help")
        if raw:
            return gradient, loss
        optimiser = Optimiser(workload)
        return optimiser.regularise(model, optimiser.clip(gradient)), loss

    def raw_gradient(self, model: Vector, rank: int, first: int, batch: int) -> tuple[Vector, float]:
        """Like `gradient`, but without clipping and the L2 penalty."""
        return self.gradient_of(model, self._batches[rank].take(first, batch), raw=True)

    def gradient(self, model: Vector, rank: int, first: int, batch: int | None = None) -> tuple[Vector, float]:
        """Mean gradient and mean loss of a worker's samples `first` to `first + batch` of its stream.

        The vector is valid until the next call. `batch` defaults to the workload's.
        """
        return self.gradient_of(model, self._batches[rank].take(first, batch or self.workload.batch))

    def train(
        self, model: Vector, rank: int, first: int, steps: int, batch: int | None = None,
        optimiser: Optimiser | None = None, lr: float | Sequence[float] | None = None,
    ) -> tuple[Vector, float]:  # fmt: skip
        """Return the model after local steps, and the mean loss of the last step.

        `optimiser` continues from its state, which is updated; by default a new one is used. `lr` holds for all steps
        or has one rate for each, and defaults to the workload's initial one.
        """
        size, rate = batch or self.workload.batch, self.workload.lr if lr is None else lr
        rates = [rate] * steps if isinstance(rate, float) else rate
        optimiser = optimiser or Optimiser(self.workload)
        updated, loss = model.copy(), 0.0
        for number in range(steps):
            gradient, loss = self.gradient(updated, rank, first + number * size, size)
            optimiser.step(updated, gradient, rates[number])
        return updated, loss

    def warm_up(self) -> None:
        """Compute a gradient that is not timed, as the first one takes several times as long."""
        self.gradient(self.initial, 0, 0)

    # Evaluation

    def recalibrate(self, model: Vector) -> list[Any]:
        """Compute the statistics that a model with BatchNorm needs to be evaluated; empty for others."""
        return self._net.recalibrate(model, self._samples_of_all())

    def _samples_of_all(self) -> Iterator[Array]:
        """Yield batches of training inputs from all workers."""
        samples = np.sort(np.concatenate(self.parts))
        count = len(samples)
        chosen = samples[np.linspace(0, count - 1, min(RECALIBRATION, count)).astype(np.int64)]
        shuffled = np.random.default_rng(0).permutation(chosen)  # as data sets are often sorted by label
        for batch in np.array_split(shuffled, max(1, len(shuffled) // RECALIBRATION_BATCH)):
            yield self._inputs(self.data.train_inputs[batch])

    def evaluate(self, model: Vector, first: int, last: int, statistics: Sequence[Any] = ()) -> ScoreSums:
        """Sum losses and correct predictions on test samples `first` to `last`, for evaluation in slices.

        `statistics` are what `recalibrate` returned for this model.
        """
        labels = self.data.test_labels[first:last]
        losses, hits = self._net.scores(model, self._test_inputs(first, last), labels, statistics)
        return self.strata.sums(losses.astype(np.float64), hits.astype(np.float64), first)
