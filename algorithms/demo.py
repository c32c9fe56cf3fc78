"""DeMo: every worker has a momentum of its own, whose strongest components all share after each step.

Peng, Quesnelle, Kingma: "DeMo: Decoupled Momentum Optimization", 2024 (arXiv:2411.19870).

    worker i:  d_i = b d_i + lr * g_i
               q_i = the k largest coefficients of each chunk of d_i, after a cosine transform
               d_i = d_i - the inverse transform of q_i
               gather the q_i of all;  Q = the mean of each coefficient over those that have sent it
               x = (1 - lr * weight decay) x - lr * sign(the inverse transform of Q)

A chunk is a square of up to 64 by 64 numbers of a matrix, or a stretch of up to 64 of a vector. A coefficient takes 12
bits for its index and 32 for its value.

Every number of the model moves by lr in each step, so this needs a much smaller learning rate than others, 4e-4 in the
paper. As in the authors' code, weight decay is decoupled whatever the workload's optimiser, which is otherwise unused.
The mean gradient is never formed, so each worker clips its own.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import count
from typing import Annotated

import numpy as np
from annotated_types import Ge, Le
from scipy.fft import dctn, idctn

from testbed.api import Algorithm, Node, Tensor, Vector, count_sparse_bytes, largest, sparse_mean, sparse_vector


@dataclass(frozen=True)
class Hyper:
    """Hyper-parameters of DeMo."""

    decay: Annotated[float, Ge(0), Le(1)] = 0.999
    """b: how much of the momentum stays from step to step."""
    coefficients: Annotated[int, Ge(1), Le(4096)] = 32
    """k: how many coefficients of each chunk are sent."""
    side: Annotated[int, Ge(1), Le(64)] = 64
    """The longest side of a chunk."""


class Chunks:
    """The chunks of a tensor, and where it lies in the model."""

    def __init__(self, tensor: Tensor, side: int) -> None:
        self.place = slice(tensor.start, tensor.stop)
        size, rows = tensor.stop - tensor.start, tensor.shape[0] if len(tensor.shape) > 1 else 1
        height, width = (
            max(divisor for divisor in range(1, side + 1) if length % divisor == 0) for length in (rows, size // rows)
        )
        self.grid = rows // height, height, size // rows // width, width

    def transformed(self, vector: Vector) -> Vector:
        """Return the coefficients of the tensor, one chunk after the other."""
        coefficients = dctn(vector[self.place].reshape(self.grid), axes=(1, 3), norm="ortho")
        return np.asarray(coefficients.swapaxes(1, 2).reshape(-1))

    def restored(self, coefficients: Vector) -> Vector:
        """Return the tensor with these coefficients."""
        down, height, across, width = self.grid
        chunks = coefficients[self.place].reshape(down, across, height, width)
        return np.asarray(idctn(chunks.swapaxes(1, 2), axes=(1, 3), norm="ortho").reshape(-1))

    def largest(self, coefficients: Vector, number: int) -> np.ndarray:
        """Return the indices of the largest coefficients in each chunk."""
        return self.place.start + largest(coefficients[self.place], number, self.grid[1] * self.grid[3])


class DeMo(Algorithm[Hyper]):
    """One global step per round, along the signs of what dominates the workers' momenta."""

    Hyper = Hyper
    reference = "Peng et al., DeMo: Decoupled Momentum Optimization, 2024, arXiv:2411.19870"
    family = "compression"
    status = "faithful"

    async def worker(self, node: Node) -> None:
        tensors = [Chunks(tensor, self.hyper.side) for tensor in node.tensors]
        model, optimiser = node.initial_model(), node.optimiser()
        momentum = np.zeros_like(model)
        size = self.count_bytes(node.payload_tensors)
        for version in count(1):
            gradient = optimiser.clip((await node.gradient(model, raw=True)).vector)
            momentum = np.float32(self.hyper.decay) * momentum + np.float32(node.lr) * gradient
            coefficients = np.concatenate([tensor.transformed(momentum) for tensor in tensors])
            chosen = np.concatenate([tensor.largest(coefficients, self.hyper.coefficients) for tensor in tensors])
            message = sparse_vector(chosen, coefficients[chosen], bits=32)
            momentum -= self.restored(tensors, [message], len(model))  # d_i = d_i - the inverse transform of q_i
            await node.charge_compression("dct")
            gathered = await node.all_to_all(
                node.workers, f"coefficients {version}", [message] * len(node.workers), payload_bytes=size
            )
            mean = self.restored(tensors, gathered, len(model))
            model = optimiser.decay_factor(node.lr, decouple=True) * model - np.float32(node.lr) * np.sign(mean)
            if node.rank == 0:  # all have the same model
                node.snapshot(model, version)

    def count_bytes(self, tensors: Sequence[Tensor]) -> int:
        """Return the size of a message for a model."""
        grids, k = [Chunks(tensor, self.hyper.side).grid for tensor in tensors], self.hyper.coefficients
        entries = sum(down * across * min(k, height * width) for down, height, across, width in grids)
        return count_sparse_bytes(entries, tensors[-1].stop, bits=32)

    def restored(self, tensors: Sequence[Chunks], messages: Sequence[Vector], size: int) -> Vector:
        """Return the inverse transform of the mean of some messages."""
        mean = sparse_mean(messages, size, of="senders")
        return np.concatenate([tensor.restored(mean) for tensor in tensors])
