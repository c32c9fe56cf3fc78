"""PowerSGD: all-reduce SGD with low-rank gradient compression and error feedback.

Vogels, Karimireddy, Jaggi: "PowerSGD: Practical Low-Rank Gradient Compression for Distributed Optimization", NeurIPS
2019 (arXiv:1905.13727), algorithms 1 and 2.

    worker i, for each matrix of the model, with Q from the last step:
        M_i = gradient + E_i
        P = the mean of all M_i Q, by an all-reduce;  make its columns orthonormal
        R_i = M_i' P;  R = the mean of all R_i, by an all-reduce
        E_i = M_i - P R_i';  step along P R';  Q = R

An n x m matrix is sent as r (n + m) values, at the cost of a second all-reduce. E_i is the error feedback buffer.
Biases and other vectors are not compressed. The workload's momentum is applied to P R'; the paper also adds P R' to
each step. As with PyTorch's hook, clipping and weight decay follow decompression.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import count
from typing import Annotated, TypeAlias

import numpy as np
import numpy.typing as npt
from annotated_types import Ge, Le

from testbed.api import Algorithm, Node, Tensor

Matrix: TypeAlias = npt.NDArray[np.float32]


@dataclass(frozen=True)
class Hyper:
    """Hyperparameters of PowerSGD."""

    rank: Annotated[int, Ge(1), Le(4096)] = 2
    """r: rank of the gradient approximation."""


class PowerSGD(Algorithm[Hyper]):
    """Low-rank gradient compression by power iteration, with error feedback."""

    Hyper = Hyper
    reference = "Vogels et al., PowerSGD: Practical Low-Rank Gradient Compression, 2019, arXiv:1905.13727"
    family = "compression"
    status = "faithful"

    async def worker(self, node: Node) -> None:
        model, optimiser = node.initial_model(), node.optimiser()
        matrices = [tensor for tensor in node.tensors if len(tensor.shape) > 1]
        vectors = [slice(tensor.start, tensor.stop) for tensor in node.tensors if len(tensor.shape) < 2]
        rng = np.random.default_rng(0)  # identical on all workers
        qs = [self.first_guess(tensor, rng) for tensor in matrices]  # Q of each matrix
        error = np.zeros_like(model)  # E_i
        p_bytes, r_bytes = self.count_bytes(node.payload_tensors)
        for version in count(1):
            grad = error + (await node.gradient(model, raw=True)).vector  # M_i
            await node.charge_compression("low_rank")
            ms = [grad[tensor.start : tensor.stop].reshape(tensor.shape[0], -1) for tensor in matrices]
            ps = await self.means(node, f"P {version}", [m @ q for m, q in zip(ms, qs, strict=True)], p_bytes)
            ps = [np.linalg.qr(p)[0] for p in ps]  # orthonormalise
            local_rs = [m.T @ p for m, p in zip(ms, ps, strict=True)]  # R_i
            means = await self.means(node, f"R {version}", [*local_rs, *(grad[vector] for vector in vectors)], r_bytes)
            qs, vector_means = means[: len(local_rs)], means[len(local_rs) :]  # R warm-starts the next Q

            mean, sent = np.empty_like(model), grad.copy()
            for tensor, p, r, r_i in zip(matrices, ps, qs, local_rs, strict=True):
                mean[tensor.start : tensor.stop] = (p @ r.T).ravel()
                sent[tensor.start : tensor.stop] = (p @ r_i.T).ravel()
            for vector, values in zip(vectors, vector_means, strict=True):
                mean[vector] = values
            error = grad - sent
            optimiser.step(model, mean, node.lr, raw=True)
            if node.rank == 0:  # replicas are identical
                node.snapshot(model, version)

    def count_bytes(self, tensors: Sequence[Tensor]) -> tuple[int, int]:
        """Return the sizes in bytes of the two all-reduces: the P factors, and the R factors plus the vectors."""
        p_size = r_size = 0
        for tensor in tensors:
            size = tensor.stop - tensor.start
            if len(tensor.shape) < 2:
                r_size += size
            else:
                rows, columns = tensor.shape[0], size // tensor.shape[0]
                rank = min(self.hyper.rank, rows, columns)
                p_size, r_size = p_size + rows * rank, r_size + columns * rank
        return 4 * p_size, 4 * r_size

    def first_guess(self, tensor: Tensor, rng: np.random.Generator) -> Matrix:
        """Return a random Q for a matrix."""
        rows, columns = tensor.shape[0], (tensor.stop - tensor.start) // tensor.shape[0]
        return rng.normal(size=(columns, min(self.hyper.rank, rows, columns))).astype(np.float32)

    async def means(
        self, node: Node, tag: str, arrays: Sequence[Matrix], payload_bytes: int | None = None
    ) -> list[Matrix]:
        """Average a list of arrays over all workers with a single all-reduce."""
        if not arrays:  # a model without matrices
            return []
        flat = np.concatenate([array.ravel() for array in arrays])
        total = await node.all_reduce(node.workers, tag, flat, payload_bytes=payload_bytes)
        pieces = np.split(total / np.float32(len(node.workers)), np.cumsum([array.size for array in arrays])[:-1])
        return [piece.reshape(array.shape) for piece, array in zip(pieces, arrays, strict=True)]
