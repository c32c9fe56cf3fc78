"""SparseLoCo: DiLoCo with top-k sparsification, 2-bit quantisation and error feedback.

Sarfi, Thérien, Lidin, Belilovsky: "Communication Efficient LLM Pre-training with SparseLoCo", 2025 (arXiv:2508.15706).

    worker i:  D_i = x - x after H local steps;  a_i = b a_i + D_i
               s_i = top-k of each chunk of 4,096 in a_i, quantised to 2 bits;  a_i = a_i - s_i
               all-gather s_i;  x = x - eta * mean_i s_i

The decaying error feedback buffer a_i replaces DiLoCo's outer momentum. An entry takes 14 bits including its index, and
is sent to N - 1 peers, so 4-bit `diloco` sends less for large N.

The authors' code divides each entry by the number of workers that sent it, which amplifies rare entries by up to N,
whereas a summary of the paper divides by N. `mean` selects the rule. Chunks are 64 x 64 matrix tiles in that code, but
contiguous ranges of the flat model here.
"""

from dataclasses import dataclass
from itertools import count
from typing import Annotated, Literal

import numpy as np
from annotated_types import Ge, Gt, Le

from testbed.api import (
    Algorithm,
    Node,
    count_sparse_bytes,
    count_top_k,
    decode_sparse,
    sparse_mean,
    sparse_vector,
    top_k,
)


@dataclass(frozen=True)
class Hyper:
    """Hyperparameters of SparseLoCo."""

    local_steps: Annotated[int, Ge(1), Le(1_000_000)] = 30
    """H: local steps per round."""
    entries: Annotated[int, Ge(1), Le(4096)] = 64
    """k: number of entries sent per chunk of 4,096."""
    bits: Literal[2, 32] = 2
    """Bit width of the values."""
    decay: Annotated[float, Ge(0), Le(1)] = 0.95
    """b: decay of the error feedback buffer."""
    outer_lr: Annotated[float, Gt(0)] = 1.0
    """eta: outer learning rate."""
    mean: Literal["senders", "all"] = "senders"
    """Whether an entry is averaged over the workers that sent it or over all workers."""


class SparseLoCo(Algorithm[Hyper]):
    """DiLoCo with top-k sparsification, quantisation and error feedback."""

    Hyper = Hyper
    reference = "Sarfi et al., Communication Efficient LLM Pre-training with SparseLoCo, 2025, arXiv:2508.15706"
    family = "local steps"
    status = "reconstructed"

    async def worker(self, node: Node) -> None:
        hyper, model = self.hyper, node.initial_model()
        residual = np.zeros_like(model)
        num_params = node.payload_tensors[-1].stop
        size = count_sparse_bytes(count_top_k(num_params, hyper.entries), num_params, bits=hyper.bits)
        for version in count(1):
            pseudo_grad = model - await node.train(model, hyper.local_steps, reset=False)
            residual = np.float32(hyper.decay) * residual + pseudo_grad  # a_i = b a_i + D_i
            selected = top_k(residual, hyper.entries)
            message = sparse_vector(selected, residual[selected], bits=hyper.bits)
            indices, values = decode_sparse(message)  # includes the quantisation error
            residual[indices] -= values  # a_i = a_i - s_i
            await node.charge_compression("top_k")
            copies = [message] * len(node.workers)
            gathered = await node.all_to_all(node.workers, f"largest {version}", copies, payload_bytes=size)
            mean = sparse_mean(gathered, len(model), of=hyper.mean)
            model = model - np.float32(hyper.outer_lr) * mean
            if node.rank == 0:  # replicas are identical
                node.snapshot(model, version)
