"""Softmax regression and the perceptron by formula, without torch.

Most experiments train one of these, where importing torch and its autograd's bookkeeping take longer than the
arithmetic. Initial models are those that torch draws from the same seed, to the last bit. Products of matrices are
numpy's: OpenBLAS computes them with the instruction set that is pinned in `testbed.compute.determinism` on processors
of every maker, several times as fast as MKL in its compatible mode.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
from itertools import pairwise
from typing import Any, TypeAlias

import numpy as np
import numpy.typing as npt

from testbed.api import Tensor, Vector
from testbed.workload.datasets.base import Array, Source

Matrix: TypeAlias = npt.NDArray[np.float32]

HIDDEN: dict[str, tuple[int, ...]] = {"softmax": (), "mlp": (64,)}
"""Widths of the hidden layers, by the name of the model."""


def dense_tensors(model: str, data: Source) -> tuple[Tensor, ...]:
    """The layout of one of these models, with the names that torch gives to its parameters."""
    found, start = [], 0
    for number, (entering, leaving) in enumerate(pairwise(_widths(model, data))):
        for name, shape in (("weight", (leaving, entering)), ("bias", (leaving,))):
            found.append(Tensor(f"{2 * number + 1}.{name}", shape, start, start + math.prod(shape)))
            start = found[-1].stop
    return tuple(found)


def _widths(model: str, data: Source) -> list[int]:
    return [math.prod(data.shape), *HIDDEN[model], data.classes or 1]


class DenseNet:
    """`testbed.workload.backends.base.Net` of linear layers with a rectifier between each two."""

    def __init__(self, model: str, data: Source, seed: int) -> None:
        self._classes = data.classes
        self._tensors = dense_tensors(model, data)
        self.initial: Vector = drawn(pairwise(_widths(model, data)), seed)
        self._gradient = np.empty_like(self.initial)

    def _layers(self, vector: Vector) -> list[tuple[Matrix, Matrix]]:
        """The weights and the bias of each layer, as views of the vector."""
        views = [vector[tensor.start : tensor.stop].reshape(tensor.shape) for tensor in self._tensors]
        return list(zip(views[::2], views[1::2], strict=True))

    def _forward(self, model: Vector, inputs: Array) -> list[Matrix]:
        """What enters each layer, and what leaves the last one."""
        values: Matrix = inputs.reshape(len(inputs), -1)
        passed = [values]
        for weight, bias in self._layers(model):
            if len(passed) > 1:
                np.maximum(values, 0, out=values)
            values = values @ weight.T
            values += bias
            passed.append(values)
        return passed

    @np.errstate(over="ignore", invalid="ignore")  # the loss tells of values that are not finite
    def gradient(self, model: Vector, inputs: Array, labels: Array) -> tuple[Vector, float]:
        *entered, scores = self._forward(model, inputs)
        each, change = self._losses(scores, labels)
        change /= np.float32(len(labels))
        layers, slopes = self._layers(model), self._layers(self._gradient)
        ones = np.ones(len(labels), np.float32)
        for number in reversed(range(len(layers))):
            weight, bias = slopes[number]
            np.dot(change.T, entered[number], out=weight)
            np.dot(ones, change, out=bias)
            if number:
                change = change @ layers[number][0]
                change *= entered[number] > 0
        return self._gradient, float(each.mean())

    def _losses(self, scores: Matrix, labels: Array) -> tuple[Matrix, Matrix]:
        """The loss of each sample, and its derivative by the scores: cross entropy, or half the squared error."""
        if not self._classes:
            missed = scores - labels.astype(np.float32)[:, np.newaxis]
            return np.square(missed[:, 0]) / 2, missed
        return losses(scores, labels)

    @np.errstate(over="ignore", invalid="ignore")
    def scores(
        self, model: Vector, inputs: Array, labels: Array, statistics: Sequence[Any] = ()
    ) -> tuple[Array, Array]:
        scores = self._forward(model, inputs)[-1]
        hits = scores.argmax(axis=1) == labels if self._classes else np.zeros(len(labels))
        return self._losses(scores, labels)[0], hits

    def recalibrate(self, model: Vector, batches: Iterable[Array]) -> list[Any]:
        """Nothing: no layer has statistics."""
        return []


def losses(scores: Matrix, labels: Array) -> tuple[Matrix, Matrix]:
    """The cross entropy of each sample, and its derivative by the scores, which have a row for each."""
    rows = np.arange(len(labels))
    scores = scores - scores.max(axis=1, keepdims=True)
    right = scores[rows, labels]
    shares = np.exp(scores, out=scores)
    total = shares.sum(axis=1, keepdims=True)
    shares /= total
    shares[rows, labels] -= 1
    return np.log(total[:, 0]) - right, shares


def drawn(sizes: Iterable[tuple[int, int]], seed: int) -> Vector:
    """The weights that torch's layers begin with: uniform within 1 / sqrt(inputs), from a Mersenne Twister.

    `sizes` are how many numbers enter and leave each layer.
    """
    random = np.random.RandomState(seed % 2**32)
    found = []
    for entering, leaving in sizes:
        bound = np.float32(1 / math.sqrt(entering))
        for size in (leaving * entering, leaving):
            shares = (np.frombuffer(random.bytes(4 * size), "<u4") & (2**24 - 1)) * 2.0**-24
            found.append((shares * float(2 * bound) - float(bound)).astype(np.float32))
    return np.concatenate(found)
