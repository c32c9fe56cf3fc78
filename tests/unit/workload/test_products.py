"""Linear layers and attention against torch's own."""

from __future__ import annotations

import pytest
import torch
from torch.nn.functional import linear as torch_linear
from torch.nn.functional import scaled_dot_product_attention

from testbed.workload.models.blas_ops import causal_attention, linear


def leaf(*shape: int) -> torch.Tensor:
    return torch.randn(*shape, dtype=torch.float64).requires_grad_()


def compare(ours: torch.Tensor, theirs: torch.Tensor, leaves: list[torch.Tensor]) -> None:
    """The same results, and the same derivatives of a sum that weighs every entry differently."""
    torch.testing.assert_close(ours, theirs)
    weights = torch.randn_like(theirs)
    for one, other in zip(
        torch.autograd.grad((ours * weights).sum(), leaves),
        torch.autograd.grad((theirs * weights).sum(), leaves),
        strict=True,
    ):
        torch.testing.assert_close(one, other)


@pytest.mark.parametrize("biased", [True, False])
def test_a_linear_layer_is_torchs(biased: bool) -> None:
    torch.manual_seed(1)
    x, weight, bias = leaf(3, 5, 4), leaf(6, 4), leaf(6)
    leaves = [x, weight, bias][: 2 + biased]
    compare(linear(*leaves), torch_linear(*leaves), leaves)


def test_attention_is_torchs() -> None:
    torch.manual_seed(2)
    asked = leaf(2, 7, 3 * 12)
    query, key, value = asked.view(2, 7, 3, 4, 3).permute(2, 0, 3, 1, 4)
    theirs = scaled_dot_product_attention(query, key, value, is_causal=True).transpose(1, 2).flatten(2)
    compare(causal_attention(asked, 4), theirs, [asked])
