"""Muon's products of bfloat16 matrices, computed in float32."""

from contextlib import nullcontext

import pytest
import torch
from torch.utils._python_dispatch import TorchDispatchMode

from testbed.workload.torch_optim.bfloat16 import Float32Products


class ProductTypes(TorchDispatchMode):
    """Records the type of each matrix product that reaches a kernel."""

    def __init__(self):
        super().__init__()
        self.dtypes = []

    def __torch_dispatch__(self, func, types, args=(), kwargs=None):
        if func.overloadpacket in (torch.ops.aten.mm, torch.ops.aten.addmm):
            self.dtypes.append(args[0].dtype)
        return func(*args, **(kwargs or {}))


def take_step(gradient, context):
    parameter = torch.nn.Parameter(torch.zeros_like(gradient))
    parameter.grad = gradient
    with context:
        torch.optim.Muon([parameter], lr=0.1).step()
    return parameter.detach()


def test_product_is_rounded_once():
    """257 is not a bfloat16, so rounding the product or a partial sum would lose the last 1."""
    row = torch.tensor([[256.0, 1.0]], dtype=torch.bfloat16)
    ones = torch.ones(2, 1, dtype=torch.bfloat16)
    with Float32Products():
        results = row @ ones, torch.addmm(ones[:1], row, ones), torch.addmm(ones[:1], row, ones, beta=-256)
    assert [result.item() for result in results] == [256, 258, 1]
    assert {result.dtype for result in results} == {torch.bfloat16}


def test_other_types_keep_their_precision():
    value = torch.tensor([[1 + 2**-40]], dtype=torch.float64)
    with Float32Products():
        assert (value @ torch.ones_like(value)).item() == 1 + 2**-40


@pytest.mark.parametrize("shape", [(16, 96), (96, 16)])
def test_step_equals_pytorch_within_the_precision_of_bfloat16(shape):
    gradient = torch.randn(shape, generator=torch.Generator().manual_seed(0))
    expected = take_step(gradient, nullcontext())
    with ProductTypes() as products:
        actual = take_step(gradient, Float32Products())
    assert products.dtypes == 15 * [torch.float32]  # three in each of five iterations
    assert (actual - expected).norm() < 2 * torch.finfo(torch.bfloat16).eps * expected.norm()
