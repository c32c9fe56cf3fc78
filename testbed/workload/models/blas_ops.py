"""Linear layers and causal attention that use NumPy for matrix multiplication on the CPU.

PyTorch uses MKL, which is three times slower in its vendor-independent reproducible mode (see
`testbed.compute.determinism`). NumPy's OpenBLAS has no such penalty and operates on the tensors without copying. Other
devices use the native PyTorch operators.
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
    """Drop-in replacement for `torch.nn.Linear`."""

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        """Map (..., in_features) to (..., out_features)."""
        return linear(x, self.weight, self.bias)


def linear(x: torch.Tensor, weight: torch.Tensor, bias: torch.Tensor | None = None) -> torch.Tensor:
    """Return x W' + b, like `torch.nn.functional.linear`."""
    if x.device.type != "cpu":
        return nn.functional.linear(x, weight, bias)
    output: torch.Tensor = _Linear.apply(x, weight, bias)  # type: ignore[no-untyped-call]
    return output


def causal_attention(qkv: torch.Tensor, num_heads: int) -> torch.Tensor:
    """Compute softmax(Q K' / sqrt(head_dim)) V for each head, with a causal mask.

    `qkv` has shape (batch, seq_len, 3 * embed_dim) and packs the queries, keys and values of all heads.
    """
    if qkv.device.type != "cpu":
        query, key, value = _split_heads(qkv, num_heads)
        context = nn.functional.scaled_dot_product_attention(query, key, value, is_causal=True)
        return context.transpose(1, 2).flatten(2)
    output: torch.Tensor = _CausalAttention.apply(qkv, num_heads)  # type: ignore[no-untyped-call]
    return output


def _split_heads(qkv: torch.Tensor, num_heads: int) -> torch.Tensor:
    """View packed queries, keys and values as (3, batch, num_heads, seq_len, head_dim)."""
    return qkv.view(*qkv.shape[:2], 3, num_heads, -1).permute(2, 0, 3, 1, 4)


@lru_cache(maxsize=4)
def _make_causal_mask(seq_len: int, dtype: torch.dtype) -> torch.Tensor:
    """Return an additive mask that is -inf above the diagonal and 0 elsewhere."""
    return torch.full((seq_len, seq_len), -torch.inf, dtype=dtype).triu(1)


class _Linear(Function):
    @staticmethod
    def forward(ctx: Any, x: torch.Tensor, weight: torch.Tensor, bias: torch.Tensor | None) -> torch.Tensor:
        ctx.save_for_backward(x, weight)
        x_2d = x.detach().reshape(-1, x.shape[-1])
        output = x_2d.new_empty(len(x_2d), len(weight))
        np.dot(x_2d.numpy(), weight.detach().numpy().T, out=output.numpy())
        if bias is not None:
            output += bias
        return output.view(*x.shape[:-1], len(weight))

    @staticmethod
    @once_differentiable
    def backward(ctx: Any, grad_output: torch.Tensor) -> tuple[torch.Tensor | None, ...]:
        x, weight = (saved.detach() for saved in ctx.saved_tensors)
        x_2d, grad = x.reshape(-1, x.shape[-1]), grad_output.reshape(-1, grad_output.shape[-1]).numpy()
        grad_input, grad_weight = torch.empty_like(x_2d), torch.empty_like(weight)
        np.dot(grad, weight.numpy(), out=grad_input.numpy())
        np.dot(grad.T, x_2d.numpy(), out=grad_weight.numpy())
        grad_bias = torch.from_numpy(np.dot(np.ones(len(grad), grad.dtype), grad)) if ctx.needs_input_grad[2] else None
        return grad_input.view(x.shape), grad_weight, grad_bias


class _CausalAttention(Function):
    @staticmethod
    def forward(ctx: Any, qkv: torch.Tensor, num_heads: int) -> torch.Tensor:
        query, key, value = _split_heads(qkv.detach(), num_heads).numpy()
        batch_size, _, seq_len, head_dim = query.shape
        scores = torch.from_numpy(query @ key.swapaxes(2, 3))
        scores *= head_dim**-0.5
        scores += _make_causal_mask(seq_len, scores.dtype)
        probs = torch.softmax(scores, -1)
        context = qkv.new_empty(batch_size, seq_len, num_heads, head_dim)
        np.matmul(probs.numpy(), value, out=context.numpy().swapaxes(1, 2))
        ctx.num_heads = num_heads
        ctx.save_for_backward(qkv, probs)
        return context.flatten(2)

    @staticmethod
    @once_differentiable
    def backward(ctx: Any, grad_output: torch.Tensor) -> tuple[torch.Tensor, None]:
        qkv, probs = (saved.detach() for saved in ctx.saved_tensors)
        query, key, value = _split_heads(qkv, ctx.num_heads).numpy()
        grad_qkv = torch.empty_like(qkv)
        grad_query, grad_key, grad_value = _split_heads(grad_qkv, ctx.num_heads).numpy()
        grad = grad_output.reshape(*grad_output.shape[:2], ctx.num_heads, -1).numpy().swapaxes(1, 2)
        np.matmul(probs.numpy().swapaxes(2, 3), grad, out=grad_value)
        grad_probs = torch.from_numpy(grad @ value.swapaxes(2, 3))
        grad_probs -= (grad_probs * probs).sum(-1, keepdim=True)
        grad_scores = grad_probs.mul_(probs).mul_(query.shape[-1] ** -0.5).numpy()
        np.matmul(grad_scores, key, out=grad_query)
        np.matmul(grad_scores.swapaxes(2, 3), query, out=grad_key)
        return grad_qkv, None
