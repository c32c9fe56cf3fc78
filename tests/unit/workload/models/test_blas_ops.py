"""Tests for the NumPy-backed linear and attention operators against PyTorch."""

from __future__ import annotations

import pytest
import torch
from torch.nn.functional import linear as torch_linear
from torch.nn.functional import scaled_dot_product_attention

from testbed.workload.models.blas_ops import causal_attention, linear


def make_leaf(*shape: int) -> torch.Tensor:
    return torch.randn(*shape, dtype=torch.float64).requires_grad_()


def assert_matches(actual: torch.Tensor, expected: torch.Tensor, leaves: list[torch.Tensor]) -> None:
    """Assert that the outputs, and the gradients of a randomly weighted sum of them, are close."""
    torch.testing.assert_close(actual, expected)
    weights = torch.randn_like(expected)
    for grad, expected_grad in zip(
        torch.autograd.grad((actual * weights).sum(), leaves),
        torch.autograd.grad((expected * weights).sum(), leaves),
        strict=True,
    ):
        torch.testing.assert_close(grad, expected_grad)


@pytest.mark.parametrize("use_bias", [True, False])
def test_linear_matches_torch(use_bias: bool) -> None:
    torch.manual_seed(1)
    x, weight, bias = make_leaf(3, 5, 4), make_leaf(6, 4), make_leaf(6)
    leaves = [x, weight, bias][: 2 + use_bias]
    assert_matches(linear(*leaves), torch_linear(*leaves), leaves)


def test_attention_matches_torch() -> None:
    torch.manual_seed(2)
    qkv = make_leaf(2, 7, 3 * 12)
    query, key, value = qkv.view(2, 7, 3, 4, 3).permute(2, 0, 3, 1, 4)
    expected = scaled_dot_product_attention(query, key, value, is_causal=True).transpose(1, 2).flatten(2)
    assert_matches(causal_attention(qkv, 4), expected, [qkv])
