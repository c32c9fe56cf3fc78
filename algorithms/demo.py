"""DeMo: decoupled momentum with top-k sparsification in the DCT domain.

Peng, Quesnelle, Kingma: "DeMo: Decoupled Momentum Optimization", 2024 (arXiv:2411.19870).

    worker i:  d_i = b d_i + lr * g_i
               q_i = top-k of DCT(d_i) in each chunk
               d_i = d_i - IDCT(q_i)
               all-gather q_i;  Q = mean of each coefficient over the workers that sent it
               x = (1 - lr * weight decay) x - lr * sign(IDCT(Q))

A chunk is a matrix tile of up to 64 x 64 elements or a vector segment of up to 64. A coefficient is encoded as a 12-bit
index and a 32-bit value.

Sign descent moves every parameter by lr per step, so it needs a small learning rate (4e-4 in the paper). As in the
authors' code, weight decay is always decoupled; the workload's optimiser is otherwise unused. Gradients are clipped
locally, because their mean is never computed.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from itertools import count
from typing import Annotated

import numpy as np
from annotated_types import Ge, Le
from scipy.fft import dctn, idctn

from testbed.api import (
    PLAIN_SGD,
    Algorithm,
    Node,
    Range,
    Tensor,
    Traits,
    UpdateRuleOptions,
    Vector,
    count_sparse_bytes,
    sparse_mean,
    sparse_vector,
    top_k,
)


@dataclass(frozen=True)
class Hyper(UpdateRuleOptions):
    """Hyperparameters of DeMo."""

    decay: Annotated[float, Ge(0), Le(1)] = 0.999
    """b: momentum decay factor."""
    coefficients: Annotated[int, Ge(1), Le(4096)] = 32
    """k: number of DCT coefficients sent per chunk."""
    side: Annotated[int, Ge(1), Le(64)] = 64
    """Maximum side length of a chunk."""


class ChunkedDCT:
    """Chunk-wise discrete cosine transform (DCT) of one tensor in the flat vector."""

    def __init__(self, tensor: Tensor, side: int) -> None:
        self.span = slice(tensor.start, tensor.stop)
        size, rows = tensor.stop - tensor.start, tensor.shape[0] if len(tensor.shape) > 1 else 1
        height, width = (max(d for d in range(1, side + 1) if length % d == 0) for length in (rows, size // rows))
        self.grid = rows // height, height, size // rows // width, width

    def encode(self, vector: Vector) -> Vector:
        """Return the tensor's DCT coefficients in chunk order."""
        coefficients = dctn(vector[self.span].reshape(self.grid), axes=(1, 3), norm="ortho")
        return np.asarray(coefficients.swapaxes(1, 2).reshape(-1))

    def decode(self, coefficients: Vector) -> Vector:
        """Reconstruct the flattened tensor from its DCT coefficients."""
        rows, height, cols, width = self.grid
        chunks = coefficients[self.span].reshape(rows, cols, height, width)
        return np.asarray(idctn(chunks.swapaxes(1, 2), axes=(1, 3), norm="ortho").reshape(-1))

    def select_top_k(self, coefficients: Vector, k: int) -> np.ndarray:
        """Return the indices of the largest coefficients in each chunk."""
        return self.span.start + top_k(coefficients[self.span], k, self.grid[1] * self.grid[3])


class DeMo(Algorithm[Hyper]):
    """Sign descent on the top-k DCT components of decoupled momenta."""

    Hyper = Hyper
    reference = "Peng et al., DeMo: Decoupled Momentum Optimization, 2024, arXiv:2411.19870"
    family = "compression"
    status = "faithful"
    published = ("decay", "coefficients", "side")
    search_space = {"coefficients": Range(4, 512), "decay": (0.9, 0.99, 0.999)}

    async def worker(self, node: Node) -> None:
        tensors = [ChunkedDCT(tensor, self.hyper.side) for tensor in node.tensors]
        model, optimiser = node.initial_model(), node.optimiser()
        momentum = np.zeros_like(model)
        size = self.count_bytes(node.payload_tensors)
        for version in count(1):
            gradient = optimiser.clip((await node.gradient(model, raw=True)).vector)
            momentum = np.float32(self.hyper.decay) * momentum + np.float32(node.lr) * gradient
            coefficients = np.concatenate([tensor.encode(momentum) for tensor in tensors])
            indices = np.concatenate([tensor.select_top_k(coefficients, self.hyper.coefficients) for tensor in tensors])
            message = sparse_vector(indices, coefficients[indices], bits=32)
            momentum -= self.restored(tensors, [message], len(model))  # d_i = d_i - IDCT(q_i)
            await node.charge_compression("dct")
            copies = [message] * len(node.workers)
            gathered = await node.all_to_all(node.workers, f"coefficients {version}", copies, payload_bytes=size)
            mean = self.restored(tensors, gathered, len(model))
            decay = optimiser.decay_factor(node.lr, decouple=True, gradient=mean)
            model = decay * model - np.float32(node.lr) * np.sign(mean)
            if node.rank == 0:  # replicas are identical
                node.snapshot(model, version)

    def count_bytes(self, tensors: Sequence[Tensor]) -> int:
        """Return the message size in bytes for a model layout."""
        grids, k = [ChunkedDCT(tensor, self.hyper.side).grid for tensor in tensors], self.hyper.coefficients
        entries = sum(rows * cols * min(k, height * width) for rows, height, cols, width in grids)
        return count_sparse_bytes(entries, tensors[-1].stop, bits=32)

    def restored(self, tensors: Sequence[ChunkedDCT], messages: Sequence[Vector], size: int) -> Vector:
        """Average sparse coefficients and apply the inverse DCT."""
        mean = sparse_mean(messages, size, of="senders")
        return np.concatenate([tensor.decode(mean) for tensor in tensors])

    def get_traits(self) -> Traits:
        return replace(
            PLAIN_SGD,
            compression=("dct",),
            shape_dependence="dimensions",
            needs_lr_agreement=False,
        )
