"""SparseLoCo: DiLoCo that sends only the largest numbers of a change, with 2 bits each.

Sarfi, Thérien, Lidin, Belilovsky: "Communication Efficient LLM Pre-training with SparseLoCo", 2025 (arXiv:2508.15706).

    worker i:  D_i = x - x after H local steps;  a_i = b a_i + D_i
               s_i = the k largest of each 4,096 numbers in a_i, rounded to 2 bits;  a_i = a_i - s_i
               send s_i to all others;  x = x - e * the mean of all

What is not sent is kept in a_i and fades, which stands for the momentum of DiLoCo's outer step. An entry takes 14 bits
with its index. Everybody sends it to N - 1 others, so among many workers `diloco` with 4 bits sends less.

The authors' code divides an entry by the number of workers that have sent it, which makes rare ones up to N times
larger; a summary of the paper divides by N. `mean` chooses between them. In that code, chunks are squares of 64 by 64
numbers of a matrix; here they follow each other in the whole model.
"""

from dataclasses import dataclass
from itertools import count
from typing import Annotated, Literal

import numpy as np
from annotated_types import Ge, Gt, Le

from testbed.api import (
    Algorithm,
    Node,
    count_largest,
    count_sparse_bytes,
    largest,
    sparse_mean,
    sparse_vector,
    split_sparse,
)


@dataclass(frozen=True)
class Hyper:
    """Hyper-parameters of SparseLoCo."""

    local_steps: Annotated[int, Ge(1), Le(1_000_000)] = 30
    """H: local steps in a round."""
    entries: Annotated[int, Ge(1), Le(4096)] = 64
    """k: how many of 4,096 numbers are sent."""
    bits: Literal[2, 32] = 2
    """Bits of each value that is sent."""
    decay: Annotated[float, Ge(0), Le(1)] = 0.95
    """b: how much of what was not sent stays for the next round."""
    outer_lr: Annotated[float, Gt(0)] = 1.0
    """e: the length of the outer step."""
    mean: Literal["senders", "all"] = "senders"
    """Whose values an entry's mean is of: those that have sent it, or all, with 0 for the rest."""


class SparseLoCo(Algorithm[Hyper]):
    """Many local steps, then an outer step along the largest changes."""

    Hyper = Hyper
    reference = "Sarfi et al., Communication Efficient LLM Pre-training with SparseLoCo, 2025, arXiv:2508.15706"
    family = "local steps"
    status = "reconstructed"

    async def worker(self, node: Node) -> None:
        hyper, model = self.hyper, node.initial_model()
        kept = np.zeros_like(model)
        parameters = node.payload_tensors[-1].stop
        size = count_sparse_bytes(count_largest(parameters, hyper.entries), parameters, bits=hyper.bits)
        for version in count(1):
            change = model - await node.train(model, hyper.local_steps, reset=False)
            kept = np.float32(hyper.decay) * kept + change  # a_i = b a_i + D_i
            chosen = largest(kept, hyper.entries)
            message = sparse_vector(chosen, kept[chosen], bits=hyper.bits)
            indices, values = split_sparse(message)  # as the others read them
            kept[indices] -= values  # a_i = a_i - s_i
            await node.charge_compression("top_k")
            gathered = await node.all_to_all(
                node.workers, f"largest {version}", [message] * len(node.workers), payload_bytes=size
            )
            mean = sparse_mean(gathered, len(model), of=hyper.mean)
            model = model - np.float32(hyper.outer_lr) * mean
            if node.rank == 0:  # all have the same model
                node.snapshot(model, version)
