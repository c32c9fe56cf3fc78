"""Linear layers and causal attention whose products of matrices are numpy's.

Torch leaves them to MKL, which is a third as fast in the mode that gives the same numbers on processors of every maker
(`testbed.compute.determinism`). OpenBLAS, which numpy uses, has no such cost, and computes on the same memory. On other
devices all is torch's own.
"""

from __future__ import annotations

from functools import lru_cache
from typing import Any

import numpy as np
import torch
from torch import nn
from torch.autograd import Function
from torch.autograd.function import once_differentiable


class Linear(nn.Linear):
    """`torch.nn.Linear` with the same initial weights."""

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        """Map (..., inputs) to (..., outputs)."""
        return linear(x, self.weight, self.bias)


def linear(x: torch.Tensor, weight: torch.Tensor, bias: torch.Tensor | None = None) -> torch.Tensor:
    """Return x W' + b, like `torch.nn.functional.linear`."""
    if x.device.type != "cpu":
        return nn.functional.linear(x, weight, bias)
    made: torch.Tensor = _Linear.apply(x, weight, bias)  # type: ignore[no-untyped-call]
    return made


def causal_attention(asked: torch.Tensor, heads: int) -> torch.Tensor:
    """Return softmax(Q K' / sqrt(d)) V for each head, where no position sees a later one.

    `asked` is (samples, length, 3 x width): queries, keys and values, each with the heads side by side.
    """
    if asked.device.type != "cpu":
        query, key, value = _by_head(asked, heads)
        seen = nn.functional.scaled_dot_product_attention(query, key, value, is_causal=True)
        return seen.transpose(1, 2).flatten(2)
    made: torch.Tensor = _CausalAttention.apply(asked, heads)  # type: ignore[no-untyped-call]
    return made


def _by_head(asked: torch.Tensor, heads: int) -> torch.Tensor:
    """View queries, keys and values as 3 x samples x heads x length x d."""
    return asked.view(*asked.shape[:2], 3, heads, -1).permute(2, 0, 3, 1, 4)


@lru_cache(maxsize=4)
def _later(length: int, dtype: torch.dtype) -> torch.Tensor:
    """Minus infinity wherever a position would see a later one, else 0."""
    return torch.full((length, length), -torch.inf, dtype=dtype).triu(1)


class _Linear(Function):
    @staticmethod
    def forward(ctx: Any, x: torch.Tensor, weight: torch.Tensor, bias: torch.Tensor | None) -> torch.Tensor:
        ctx.save_for_backward(x, weight)
        rows = x.detach().reshape(-1, x.shape[-1])
        made = rows.new_empty(len(rows), len(weight))
        np.dot(rows.numpy(), weight.detach().numpy().T, out=made.numpy())
        if bias is not None:
            made += bias
        return made.view(*x.shape[:-1], len(weight))

    @staticmethod
    @once_differentiable
    def backward(ctx: Any, slope: torch.Tensor) -> tuple[torch.Tensor | None, ...]:
        x, weight = (saved.detach() for saved in ctx.saved_tensors)
        rows, slopes = x.reshape(-1, x.shape[-1]), slope.reshape(-1, slope.shape[-1]).numpy()
        of_x, of_weight = torch.empty_like(rows), torch.empty_like(weight)
        np.dot(slopes, weight.numpy(), out=of_x.numpy())
        np.dot(slopes.T, rows.numpy(), out=of_weight.numpy())
        of_bias = None
        if ctx.needs_input_grad[2]:
            of_bias = torch.from_numpy(np.dot(np.ones(len(slopes), slopes.dtype), slopes))
        return of_x.view(x.shape), of_weight, of_bias


class _CausalAttention(Function):
    @staticmethod
    def forward(ctx: Any, asked: torch.Tensor, heads: int) -> torch.Tensor:
        query, key, value = _by_head(asked.detach(), heads).numpy()
        samples, _, length, size = query.shape
        scores = torch.from_numpy(query @ key.swapaxes(2, 3))
        scores *= size**-0.5
        scores += _later(length, scores.dtype)
        shares = torch.softmax(scores, -1)
        seen = asked.new_empty(samples, length, heads, size)
        np.matmul(shares.numpy(), value, out=seen.numpy().swapaxes(1, 2))
        ctx.heads = heads
        ctx.save_for_backward(asked, shares)
        return seen.flatten(2)

    @staticmethod
    @once_differentiable
    def backward(ctx: Any, slope: torch.Tensor) -> tuple[torch.Tensor, None]:
        asked, shares = (saved.detach() for saved in ctx.saved_tensors)
        query, key, value = _by_head(asked, ctx.heads).numpy()
        of_asked = torch.empty_like(asked)
        of_query, of_key, of_value = _by_head(of_asked, ctx.heads).numpy()
        slopes = slope.reshape(*slope.shape[:2], ctx.heads, -1).numpy().swapaxes(1, 2)
        np.matmul(shares.numpy().swapaxes(2, 3), slopes, out=of_value)
        of_shares = torch.from_numpy(slopes @ value.swapaxes(2, 3))
        of_shares -= (of_shares * shares).sum(-1, keepdim=True)
        of_scores = of_shares.mul_(shares).mul_(query.shape[-1] ** -0.5).numpy()
        np.matmul(of_scores, key, out=of_query)
        np.matmul(of_scores.swapaxes(2, 3), query, out=of_key)
        return of_asked, None
