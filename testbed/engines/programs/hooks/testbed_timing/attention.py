"""Attention as a GPU runs it: in one fused kernel, where the CPU would store all scores or refuse the call."""

from __future__ import annotations

import math
import sys
from functools import wraps
from typing import Any

import torch
from testbed_compute.flops import ATTENTION_BACKWARD, charge_flops, count_attention  # type: ignore[import-not-found]
from torch import Tensor
from torch.nn import functional

from . import log
from .values import fill, is_placeholder, is_skipped


def _get_density(mask: tuple[Any, ...]) -> float:
    """Return the fraction of blocks that FlexAttention computes, given `BlockMask.as_tuple()`."""
    queries, keys, partial, _, full, *_, query_block, key_block, _ = mask
    counts = partial if full is None else partial + full
    if is_placeholder(counts):
        log.warn("the sparsity of a block mask")
        return 1.0
    blocks = math.ceil(queries / query_block) * math.ceil(keys / key_block)
    return float(counts.sum() / counts.shape[:-1].numel() / blocks)


class _FlexAttention(torch.autograd.Function):
    """Placeholders for the output, the log-sum-exp and the maximum scores, at the cost of the unmasked blocks."""

    @staticmethod
    def forward(ctx: Any, query: Tensor, key: Tensor, value: Tensor, density: float) -> tuple[Tensor, ...]:
        ctx.save_for_backward(query, key, value)
        ctx.flops = density * count_attention(query, key, value)
        charge_flops(ctx.flops, query.dtype)
        rows = query.shape[:-1]
        output = query.new_empty((*rows, value.shape[-1]))
        statistics = [query.new_empty(rows, dtype=torch.float32) for _ in range(2)]
        return tuple(map(fill, (output, *statistics)))

    @staticmethod
    def backward(ctx: Any, *_: Tensor) -> tuple[Tensor | None, ...]:
        inputs = ctx.saved_tensors
        charge_flops(ATTENTION_BACKWARD * ctx.flops, inputs[0].dtype)
        return (*(fill(torch.empty_like(tensor)) for tensor in inputs), None)


def _run_flex_attention(query: Tensor, key: Tensor, value: Tensor, _: Any, mask: tuple[Any, ...], *__: Any) -> Any:
    inputs = [query, key, value]
    if torch.is_autocast_enabled("cpu"):
        inputs = [tensor.to(torch.get_autocast_dtype("cpu")) for tensor in inputs]
    return _FlexAttention.apply(*inputs, _get_density(mask))


def map_flex_attention() -> None:
    """Patch `torch.nn.attention.flex_attention`, once it is imported."""
    vars(sys.modules["torch.nn.attention.flex_attention"]).update(
        flex_attention_hop=_run_flex_attention,
        _validate_device=lambda *_: None,
        _FLEX_ATTENTION_DISABLE_COMPILE_DEBUG=True,
    )


def install() -> None:
    """Keep large attention in the CPU's fused kernel, which supports neither dropout nor narrower values."""
    attend = functional.scaled_dot_product_attention

    @wraps(attend)
    def attend_fused(
        query: Tensor, key: Tensor, value: Tensor, attn_mask: Any = None, dropout_p: float = 0.0,
        *args: Any, **kwargs: Any,
    ) -> Tensor:  # fmt: skip
        if query.is_nested or not is_skipped(query):
            return attend(query, key, value, attn_mask, dropout_p, *args, **kwargs)
        width = value.shape[-1]
        if width >= query.shape[-1]:
            return attend(query, key, value, attn_mask, 0.0, *args, **kwargs)
        padded = functional.pad(value, (0, query.shape[-1] - width))
        return attend(query, key, padded, attn_mask, 0.0, *args, **kwargs)[..., :width]

    if builtins := sys.modules.get("torch.jit._builtins"):  # keep the function scriptable
        builtins._register_builtin(attend_fused, "aten::scaled_dot_product_attention")
    functional.scaled_dot_product_attention = attend_fused
