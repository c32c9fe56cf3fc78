"""Division of a PyTorch module into layers, from the operators of one forward pass.

A layer starts with a matrix product or convolution that uses new weights. It can be cut from the previous one where a
single activation is all that later operators need of the earlier layers, so residual blocks stay whole. Of several such
points, the one with the fewest bytes is chosen. Compute time is taken to be proportional to the FLOPs of products.

Of a view, such as `output[:, -1]`, only the elements that later layers read are sent. An input that later layers read,
such as a mask, is sent forward and has no gradient. First layers that are frozen or detached receive no gradient, and
have no backward pass.
"""

from bisect import bisect_right
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from itertools import pairwise
from typing import Any

import numpy as np
import torch
from torch import nn
from torch.nn.attention import SDPBackend, sdpa_kernel
from torch.nn.modules.batchnorm import _BatchNorm
from torch.utils._python_dispatch import TorchDispatchMode
from torch.utils._pytree import tree_leaves
from torch.utils.flop_counter import flop_registry

from testbed.api import Layer, TiedWeight


@dataclass(frozen=True, eq=False)
class _Value:
    """The contents of a storage between two writes. Views of a tensor share its value."""

    size: int
    weights: frozenset[int] = frozenset()
    """Indices of the parameters from which a value that is independent of the batch derives."""
    is_data: bool = False
    """Whether it depends on the batch."""
    is_activation: bool = False
    """Whether it depends on both the batch and a parameter."""


@dataclass(frozen=True)
class _View:
    """The bytes of a value that a tensor refers to."""

    value: _Value
    offset: int
    shape: tuple[int, ...]
    strides: tuple[int, ...]


@dataclass(frozen=True)
class _Operator:
    inputs: list[_View]
    outputs: list[_Value]
    flops: int
    is_batch_norm: bool


def _iter_tensors(tree: Any) -> Iterator[torch.Tensor]:
    leaves = (leaf for leaf in tree_leaves(tree) if isinstance(leaf, torch.Tensor))
    return (leaf for leaf in leaves if leaf.layout == torch.strided and leaf.numel())


class _Recorder(TorchDispatchMode):
    """Recorder of the operators that depend on the batch."""

    def __init__(self, module: nn.Module) -> None:
        super().__init__()  # type: ignore[no-untyped-call]
        self.operators: list[_Operator] = []
        self._values: dict[int, _Value] = {}
        self._storages: list[Any] = []  # keeps addresses from being reused
        for buffer in module.buffers():
            self._write(buffer)
        for index, parameter in enumerate(module.parameters()):
            parameter.data = parameter.data.clone()  # they may be views of one flat tensor
            self._write(parameter, frozenset([index]))

    def read(self, tensor: torch.Tensor) -> _Value:
        """Return a tensor's value. One that was not seen before is part of the batch."""
        return self._values.get(tensor.untyped_storage().data_ptr()) or self._write(tensor, is_data=True)

    def read_view(self, tensor: torch.Tensor) -> _View:
        """Return the part of a value that a tensor refers to."""
        width = tensor.element_size()
        strides = [width * stride for stride in tensor.stride()]
        return _View(self.read(tensor), width * int(tensor.storage_offset()), (*tensor.shape, width), (*strides, 1))

    def _write(self, tensor: torch.Tensor, weights: frozenset[int] = frozenset(), **flags: bool) -> _Value:
        self._storages.append(storage := tensor.untyped_storage())
        value = self._values[storage.data_ptr()] = _Value(storage.nbytes(), weights, **flags)
        return value

    def __torch_dispatch__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        views = [self.read_view(tensor) for tensor in _iter_tensors((args, kwargs))]
        inputs = [view.value for view in views]
        result = func(*args, **(kwargs or {}))
        if func._schema.is_mutable:  # what is not overwritten becomes part of the new value
            for tensor in _iter_tensors(result):
                if old := self._values.get(tensor.untyped_storage().data_ptr()):
                    views.append(_View(old, 0, (old.size,), (1,)))
        written = [
            tensor
            for tensor in _iter_tensors(result)
            if func._schema.is_mutable or tensor.untyped_storage().data_ptr() not in self._values
        ]
        if not any(value.is_data for value in inputs):
            for tensor in written:
                self._write(tensor, frozenset().union(*(value.weights for value in inputs)))
        elif written:
            is_activation = any(value.is_activation or value.weights for value in inputs)
            outputs = [self._write(tensor, is_data=True, is_activation=is_activation) for tensor in written]
            count = flop_registry.get(func._overloadpacket)
            flops = count(*args, **(kwargs or {}), out_val=result) if count else 0
            self.operators.append(_Operator(views, outputs, flops, "batch_norm" in str(func)))
        return result


def trace_layers(module: nn.Module, forward: Callable[[], Any], batch_size: int) -> list[Layer]:
    """Return the layers of a module, which cannot be trained afterwards. `forward` runs it on one batch."""
    recorder = _Recorder(module)
    was_enabled = torch.backends.mkldnn.enabled
    torch.backends.mkldnn.enabled = False  # type: ignore[assignment]  # fused operators have no FLOP formulas
    try:
        with sdpa_kernel(SDPBackend.MATH):
            with recorder:
                output = forward()
            tensors = list(_iter_tensors(getattr(output, "__dict__", None) or output))
            trained = _find_trained(module, tensors)
    finally:
        torch.backends.mkldnn.enabled = was_enabled
    results = frozenset(recorder.read_view(tensor) for tensor in tensors)
    operators, crossing = _find_cuts(recorder.operators, results)
    uses = _list_uses(operators)
    cuts = _choose_cuts(operators, crossing, uses)

    spans = _locate_parameters(module)
    for index in spans:
        uses.setdefault(index, [len(operators)])  # unused parameters belong to the last layer
    in_forward_order = sorted(spans, key=lambda index: uses[index][0])
    first_trained = min((uses[index][0] for index in trained), default=0)
    uses_statistics = any(isinstance(child, _BatchNorm) and child.training for child in module.modules())
    total_flops = sum(operator.flops for operator in operators)

    layers = []
    for start, stop in pairwise([0, *cuts, len(operators) + 1]):
        owned = [index for index in in_forward_order if start <= uses[index][0] < stop]
        tied = []
        for index in owned:
            users = sorted({bisect_right(cuts, position) for position in uses[index]})
            if len(users) > 1 and index in trained:
                tied.append(TiedWeight(4 * len(spans[index]), tuple(users)))
        sent = crossing.get(stop, results)
        inputs = frozenset(view for view in sent if not view.value.is_activation)
        flops = sum(operator.flops for operator in operators[start:stop])
        layer = Layer(
            compute=flops / total_flops if total_flops else 1.0,
            parameter_bytes=4 * sum(len(spans[index]) for index in owned),
            activation_bytes=_count_bytes(sent) // batch_size,
            input_bytes=_count_bytes(inputs) // batch_size,
            is_frozen=stop <= first_trained,
            has_batch_norm=uses_statistics and any(operator.is_batch_norm for operator in operators[start:stop]),
            tied=tuple(tied),
            spans=tuple((spans[index].start, spans[index].stop) for index in owned),
        )
        layers.append(layer)
    return layers


def _find_trained(module: nn.Module, outputs: list[torch.Tensor]) -> set[int]:
    """Return the indices of the parameters that get a gradient, which `detach` and `no_grad` may also prevent."""
    module.zero_grad(set_to_none=True)
    roots = [tensor.sum() for tensor in outputs if tensor.requires_grad]
    with suppress(RuntimeError):  # an output that the loss ignores need not be differentiable
        if roots:
            torch.autograd.backward(roots)
            return {index for index, parameter in enumerate(module.parameters()) if parameter.grad is not None}
    return set(_locate_parameters(module))


def _locate_parameters(module: nn.Module) -> dict[int, range]:
    """Return the position of each trainable parameter in the flat vector, by its index."""
    spans = {}
    offset = 0
    for index, parameter in enumerate(module.parameters()):
        if parameter.requires_grad:
            spans[index] = range(offset, offset + parameter.numel())
            offset += parameter.numel()
    return spans


def _list_uses(operators: list[_Operator]) -> dict[int, list[int]]:
    """Return the positions of the operators that use each parameter, by its index."""
    uses: dict[int, list[int]] = {}
    for position, operator in enumerate(operators):
        for view in operator.inputs:
            for index in view.value.weights:
                uses.setdefault(index, []).append(position)
    return uses


def _find_cuts(
    operators: list[_Operator], results: frozenset[_View]
) -> tuple[list[_Operator], dict[int, frozenset[_View]]]:
    """Return the operators that the results need, and what crosses each usable cut, by its next operator.

    Inputs that later layers read, such as an attention mask, cross a cut but do not prevent it.
    """
    live = frozenset(view for view in results if view.value.is_data)
    needed = []
    crossing = []
    for operator in reversed(operators):
        produced = {view for view in live if view.value in operator.outputs}
        if produced:
            live = (live - produced) | {view for view in operator.inputs if view.value.is_data}
            activations = {view.value for view in live if view.value.is_activation}
            needed.append(operator)
            crossing.append(live if len(activations) == 1 else frozenset())
    return needed[::-1], {position: views for position, views in enumerate(reversed(crossing)) if views}


def _choose_cuts(
    operators: list[_Operator], crossing: dict[int, frozenset[_View]], uses: dict[int, list[int]]
) -> list[int]:
    """Choose the cut with the fewest bytes between each two products that use new weights."""
    products = sorted({positions[0] for positions in uses.values() if operators[positions[0]].flops})
    cuts = []
    for previous, position in pairwise(products):
        candidates = [cut for cut in range(position, previous, -1) if cut in crossing]
        if candidates:
            cuts.append(min(candidates, key=lambda cut: _count_bytes(crossing[cut])))
    return cuts


def _count_bytes(views: frozenset[_View]) -> int:
    """Count the bytes that the views refer to. Bytes that are repeated or shared count once."""
    is_read = {view.value: np.zeros(view.value.size, bool) for view in views}
    for view in views:
        np.ndarray(view.shape, bool, is_read[view.value], view.offset, view.strides).fill(True)
    return sum(int(np.count_nonzero(mask)) for mask in is_read.values())
