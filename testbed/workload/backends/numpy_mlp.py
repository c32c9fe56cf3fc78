"""NumPy implementation of softmax regression and the MLP.

Most experiments use these models, for which importing PyTorch and running autograd cost more than the arithmetic.
Initial weights are bitwise identical to PyTorch's for the same seed. NumPy's OpenBLAS uses the instruction set pinned
in `testbed.compute.determinism` on all CPU vendors.
"""

import math
from collections.abc import Iterable, Sequence
from itertools import pairwise
from typing import Any

import numpy as np
import numpy.typing as npt

from testbed.api import Tensor, Vector
from testbed.workload.datasets.base import Array, DatasetInfo

type Matrix = npt.NDArray[np.float32]

HIDDEN_SIZES: dict[str, tuple[int, ...]] = {"softmax": (), "mlp": (64,)}
"""Hidden layer sizes by model name."""


def get_mlp_layout(model: str, data: DatasetInfo) -> tuple[Tensor, ...]:
    """Return the model's tensor layout, using PyTorch's parameter names."""
    tensors, start = [], 0
    for index, (in_features, out_features) in enumerate(pairwise(_get_layer_sizes(model, data))):
        for name, shape in (("weight", (out_features, in_features)), ("bias", (out_features,))):
            tensors.append(Tensor(f"{2 * index + 1}.{name}", shape, start, start + math.prod(shape)))
            start = tensors[-1].stop
    return tuple(tensors)


def _get_layer_sizes(model: str, data: DatasetInfo) -> list[int]:
    return [math.prod(data.shape), *HIDDEN_SIZES[model], data.num_outputs]


class NumpyMLP:
    """`ModelBackend` for linear layers with ReLU activations."""

    def __init__(self, model: str, data: DatasetInfo, seed: int) -> None:
        self._num_classes = data.num_classes
        self._tensors = get_mlp_layout(model, data)
        self.initial: Vector = init_parameters(pairwise(_get_layer_sizes(model, data)), seed)
        self._gradient = np.empty_like(self.initial)
        self._gradient_layers = self._unflatten(self._gradient)

    def _unflatten(self, vector: Vector) -> list[tuple[Matrix, Matrix]]:
        """Return (weight, bias) views of the vector for each layer."""
        views = [vector[tensor.start : tensor.stop].reshape(tensor.shape) for tensor in self._tensors]
        return list(zip(views[::2], views[1::2], strict=True))

    def _forward(self, layers: list[tuple[Matrix, Matrix]], inputs: Array) -> list[Matrix]:
        """Return the input of each layer, followed by the logits."""
        x: Matrix = inputs.reshape(len(inputs), -1)
        activations = [x]
        for weight, bias in layers:
            if len(activations) > 1:
                np.maximum(x, 0, out=x)
            x = x @ weight.T
            x += bias
            activations.append(x)
        return activations

    @np.errstate(over="ignore", invalid="ignore")  # divergence is detected from the loss
    def compute_gradient(self, model: Vector, inputs: Array, labels: Array) -> tuple[Vector, float]:
        layers = self._unflatten(model)
        *activations, logits = self._forward(layers, inputs)
        loss, grad_output = self._compute_loss(logits, labels)
        grad_output /= np.float32(len(labels))
        ones = np.ones(len(labels), np.float32)
        for index in reversed(range(len(layers))):
            grad_weight, grad_bias = self._gradient_layers[index]
            np.dot(grad_output.T, activations[index], out=grad_weight)
            np.dot(ones, grad_output, out=grad_bias)
            if index:
                grad_output = grad_output @ layers[index][0]
                grad_output *= activations[index] > 0
        return self._gradient, float(np.add.reduce(loss) / np.float32(len(labels)))

    def _compute_loss(self, logits: Matrix, labels: Array) -> tuple[Matrix, Matrix]:
        """Return per-sample losses (cross-entropy or half the squared error) and their gradient."""
        if not self._num_classes:
            residual = logits - labels.astype(np.float32)[:, np.newaxis]
            return np.square(residual[:, 0]) / 2, residual
        return cross_entropy(logits, labels)

    def evaluate(self, model: Vector, inputs: Array, labels: Array, stats: Sequence[Any] = ()) -> tuple[Array, Array]:
        losses, correct = self.evaluate_batch(model[np.newaxis], inputs, labels)
        return losses[0], correct[0]

    @np.errstate(over="ignore", invalid="ignore")
    def evaluate_batch(self, models: Matrix, inputs: Array, labels: Array) -> tuple[Array, Array]:
        """Return per-sample losses and accuracies, with a row for each row of `models`.

        The first layers form one matrix product, so the inputs are read once. They are not modified.
        """
        x: Array = inputs.reshape(len(inputs), -1).T  # with samples last, reductions over classes are vectorised
        for index, (weight, bias) in enumerate(zip(self._tensors[::2], self._tensors[1::2], strict=True)):
            weights = models[:, weight.start : weight.stop].reshape(len(models), *weight.shape)
            if index:
                x = weights @ np.maximum(x, 0, out=x)
            else:
                x = (weights.reshape(-1, len(x)) @ x).reshape(len(models), -1, len(labels))
            x += models[:, bias.start : bias.stop, np.newaxis]
        if not self._num_classes:
            return np.square(x[:, 0] - labels.astype(np.float32)) / 2, np.zeros((len(models), len(labels)))
        correct = x.argmax(axis=1) == labels
        x -= x.max(axis=1, keepdims=True)
        target_logits = x[:, labels, np.arange(len(labels))]
        return np.log(np.exp(x, out=x).sum(axis=1)) - target_logits, correct

    def recalibrate(self, model: Vector, batches: Iterable[tuple[Any, float]]) -> list[Any]:
        """Return an empty list, since the model has no BatchNorm layers."""
        return []


def cross_entropy(logits: Matrix, labels: Array) -> tuple[Matrix, Matrix]:
    """Return the per-sample cross-entropy and its gradient with respect to the batch-first logits."""
    rows = np.arange(len(labels))
    logits = logits - np.asfortranarray(logits).max(axis=1, keepdims=True)  # reducing short rows is slow
    target_logits = logits[rows, labels]
    probs = np.exp(logits, out=logits)
    total = probs.sum(axis=1, keepdims=True)
    probs /= total
    probs[rows, labels] -= 1
    return np.log(total[:, 0]) - target_logits, probs


def init_parameters(sizes: Iterable[tuple[int, int]], seed: int) -> Vector:
    """Reproduce PyTorch's default initialisation: uniform within +/- 1 / sqrt(fan_in), from a Mersenne Twister.

    `sizes` holds (in_features, out_features) for each layer.
    """
    rng = np.random.RandomState(seed % 2**32)
    tensors = []
    for in_features, out_features in sizes:
        bound = np.float32(1 / math.sqrt(in_features))
        for size in (out_features * in_features, out_features):
            uniform = (np.frombuffer(rng.bytes(4 * size), "<u4") & (2**24 - 1)) * 2.0**-24
            tensors.append((uniform * float(2 * bound) - float(bound)).astype(np.float32))
    return np.concatenate(tensors)
