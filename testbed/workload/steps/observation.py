"""Observation of user code on a sample batch: what its results depend on, and what range they have."""

import copy
import traceback
import warnings
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from typing import Any, Self

import torch
from torch import nn
from torch.overrides import TorchFunctionMode
from torch.utils._pytree import tree_leaves

from testbed.usercode.errors import UserCodeError
from testbed.workload.steps.calling import find_activation

REGRESSION_LOSSES = frozenset({"mse_loss", "l1_loss", "smooth_l1_loss", "huber_loss"})
_LOSSES = REGRESSION_LOSSES | {"binary_cross_entropy", "binary_cross_entropy_with_logits", "cross_entropy", "nll_loss"}
_ELEMENTWISE = {"add", "sub", "rsub", "mul", "div", "eq", "ne", "lt", "le", "gt", "ge", "and", "or", "isclose"}
_ELEMENTWISE |= {"where", "maximum", "minimum", "poisson_nll_loss", "gaussian_nll_loss", "soft_margin_loss"}
NOISE_SCALE = 10.0
"""Standard deviation of the noise that moves parameters far from their initial values."""
NUM_TRIALS = 16
"""Number of perturbed models for which a property must hold."""
TOLERANCE = 1e-3
"""Tolerance on the range and the sum of probabilities, to which models often add a small constant."""


@dataclass(frozen=True)
class Broadcast:
    """An operation that combines N labels with N x 1 other values, or the reverse."""

    location: tuple[Any, int]
    """Code object and instruction that called it."""
    text: str
    is_trained: bool
    """Whether gradients flow through it."""


class BroadcastError(BaseException):
    """Raised when outputs would be broadcast against labels. It passes through the handlers of user code."""


class LabelTracker(TorchFunctionMode):
    """Context that follows labels through PyTorch's functions, and records their broadcasts and the inputs of losses.

    With `strict`, it raises `BroadcastError` instead of carrying out a broadcast, which may need much memory.
    """

    def __init__(self, labels: Any = None, *, strict: bool = False) -> None:
        super().__init__()
        self._strict = strict
        self._derived = {id(labels): labels}  # the references keep the IDs unique
        self.losses: list[tuple[str, torch.Tensor]] = []
        """Name and input of each call of a loss in `torch.nn.functional`."""
        self.broadcasts: list[Broadcast] = []

    def __enter__(self) -> Self:
        super().__enter__()  # type: ignore[no-untyped-call]
        return self

    def depends_on_labels(self, tensor: torch.Tensor) -> bool:
        """Return whether a tensor was computed from the labels."""
        return id(tensor) in self._derived

    def list_losses_of(self, tensor: torch.Tensor) -> set[str]:
        """Return the names of the losses that received the values of a tensor."""
        return {name for name, values in self.losses if have_equal_values(values, tensor)}

    def __torch_function__(self, func: Any, types: Any, args: Sequence[Any] = (), kwargs: Any = None) -> Any:
        name = getattr(func, "__name__", "").strip("_")
        operands = list_tensors((args, kwargs))
        if len(operands) > 1:
            self._check_shapes(name, operands[0], operands[1])
        if name in _LOSSES:
            self.losses.append((name, operands[0]))
        result = func(*args, **(kwargs or {}))
        if any(map(self.depends_on_labels, operands)):
            for tensor in list_tensors(args[0] if name == "setitem" else result):
                self._derived[id(tensor)] = tensor
        return result

    def _check_shapes(self, name: str, first: torch.Tensor, second: torch.Tensor) -> None:
        meets_labels = name in _ELEMENTWISE and self.depends_on_labels(first) != self.depends_on_labels(second)
        if not meets_labels and name not in REGRESSION_LOSSES:
            return
        if first.ndim == second.ndim or not differ_by_unit_axes(first, second):
            return
        with suppress(RuntimeError):  # the function itself reports shapes that are incompatible
            if torch.broadcast_tensors(first, second)[0].numel() > first.numel():  # type: ignore[no-untyped-call]
                shapes = f"shape {tuple(first.shape)} against {tuple(second.shape)}"
                text = f"broadcasts {shapes}, which compares every output with every label"
                self.broadcasts.append(Broadcast(_locate_caller(), text, first.requires_grad or second.requires_grad))
                if self._strict:
                    raise BroadcastError(text)


def _locate_caller() -> tuple[Any, int]:
    """Return the innermost code object and instruction outside PyTorch and this module."""
    for frame, _ in traceback.walk_stack(None):
        module = frame.f_globals.get("__name__", "")
        if module != __name__ and not module.startswith("torch."):
            return frame.f_code, frame.f_lasti
    return None, 0


def confirm_broadcasts(
    found: list[Broadcast], run_other_size: Callable[[], LabelTracker] | None
) -> tuple[list[Broadcast], bool]:
    """Return the broadcasts that recur with another number of samples, and whether that could be tested.

    An axis is that of the samples only if it follows their number. Any other may have the same length by chance.
    """
    if not found:
        return [], True
    if run_other_size is None:
        return found, False
    try:
        with warnings.catch_warnings(action="ignore"):
            locations = {broadcast.location for broadcast in run_other_size().broadcasts}
    except UserCodeError:
        return found, False
    return [broadcast for broadcast in found if broadcast.location in locations], True


def list_tensors(value: Any) -> list[torch.Tensor]:
    """Return the tensors in nested containers."""
    return [leaf for leaf in tree_leaves(value) if isinstance(leaf, torch.Tensor)]


def differ_by_unit_axes(first: Any, second: Any) -> bool:
    """Return whether two values are tensors whose shapes differ, but only in axes of length 1."""
    if not isinstance(first, torch.Tensor) or not isinstance(second, torch.Tensor):
        return False
    return first.shape != second.shape and first.squeeze().shape == second.squeeze().shape


def have_equal_values(first: Any, second: Any) -> bool:
    """Return whether two values are tensors with the same elements, whatever their shapes and types."""
    if not isinstance(first, torch.Tensor) or not isinstance(second, torch.Tensor):
        return False
    return first.numel() == second.numel() and torch.equal(first.flatten().float(), second.flatten().float())


def copy_batch[T](batch: T) -> T:
    """Return a copy of a batch, which user code may modify, or the batch itself if it cannot be copied."""
    try:
        return copy.deepcopy(batch)
    except Exception:  # a batch may be any object
        return batch


class Ancestry:
    """The part of the autograd graph from which a tensor was computed, without the history of `excluded` tensors."""

    def __init__(self, tensor: torch.Tensor, excluded: Sequence[torch.Tensor] = ()) -> None:
        stops = set(map(_get_edge, excluded))
        self._edges: set[tuple[Any, int]] = set()
        pending = [_get_edge(tensor)]
        while pending:
            edge = pending.pop()
            if edge[0] is not None and edge not in self._edges and edge not in stops:
                self._edges.add(edge)
                pending += edge[0].next_functions
        leaves = (getattr(node, "variable", None) for node, _ in self._edges)
        self.parameters = {id(leaf) for leaf in leaves if isinstance(leaf, nn.Parameter)}
        """IDs of the trainable parameters on which the tensor depends."""

    def __contains__(self, tensor: torch.Tensor) -> bool:
        return _get_edge(tensor) in self._edges


def _get_edge(tensor: torch.Tensor) -> tuple[Any, int]:
    return tensor.grad_fn, tensor.output_nr


@contextmanager
def preserve_parameters(net: nn.Module) -> Iterator[None]:
    """Restore the values of the trainable parameters after a block."""
    saved = [(parameter, parameter.detach().clone()) for parameter in net.parameters() if parameter.requires_grad]
    try:
        yield
    finally:
        for parameter, values in saved:
            parameter.data.copy_(values)


@contextmanager
def perturb_parameters(net: nn.Module, seed: int = 0, scale: float = NOISE_SCALE) -> Iterator[None]:
    """Add noise to the trainable parameters for the duration of a block."""
    generator = torch.Generator().manual_seed(seed)
    with preserve_parameters(net):
        for parameter in net.parameters():
            if parameter.requires_grad:
                noise = scale * torch.randn(parameter.shape, generator=generator)
                parameter.data.add_(noise.to(parameter.device))
        yield


def observe_activation(net: nn.Module, outputs: torch.Tensor, predict: Callable[[], Any], class_axis: int = 0) -> str:
    """Return "sigmoid" or "softmax" if outputs are probabilities of that kind, otherwise an empty string.

    Initial logits are often between 0 and 1 too, but only probabilities remain there whatever the parameters.

    Args:
        net: The model.
        outputs: Its predictions for a batch.
        predict: Function that computes them again.
        class_axis: Axis of the classes, or 0 if each output is scored separately.
    """
    if last := find_activation(outputs):
        return last if class_axis else "sigmoid"
    if not _is_in_unit_interval(outputs):
        return ""
    if class_axis and not (outputs.sum(class_axis) - 1).abs().le(10 * TOLERANCE).all():
        return ""
    activation = ""
    for seed in range(NUM_TRIALS):
        with perturb_parameters(net, seed), torch.no_grad(), suppress(UserCodeError):  # the model may overflow
            values = predict()
            if values is None or values.isnan().any():
                continue
            if not _is_in_unit_interval(values):
                return ""
            activation = "softmax" if class_axis else "sigmoid"
    return activation


def _is_in_unit_interval(values: torch.Tensor) -> bool:
    return values.is_floating_point() and bool(((values >= -TOLERANCE) & (values <= 1 + TOLERANCE)).all())


def is_regression_loss(loss: torch.Tensor, outputs: torch.Tensor, targets: torch.Tensor) -> bool:
    """Return whether a loss equals the squared or absolute error of some outputs, in any usual scaling."""
    errors = outputs.detach().flatten().float() - targets.flatten().float()
    squared = errors.square().mean()
    means = (squared, squared / 2, squared.sqrt(), errors.abs().mean())
    return any(is_same_loss(loss, mean * count) for mean in means for count in (1, len(errors)))


def is_same_loss(first: torch.Tensor, second: torch.Tensor) -> bool:
    """Return whether two losses are positive and equal to rounding error."""
    return abs(first.item() - second.item()) < 1e-5 * second.item()
