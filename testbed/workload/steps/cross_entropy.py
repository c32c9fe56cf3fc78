"""Observation of the calls of `cross_entropy` and `nll_loss` in a user's loss.

Their arguments state the class axis, any shift of the labels, the ignored labels and what the mean is taken over.

The built-in metrics follow these arguments. The test loss weights each batch by what the call averages over, or else by
its number of labels.
"""

import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from dataclasses import dataclass, replace
from typing import Any

import torch
from torch.nn import functional
from torch.overrides import TorchFunctionMode

from testbed.workload.steps.criterion import Prediction, Task
from testbed.workload.steps.observation import have_equal_values, list_tensors

_NATIVE_FUNCTIONS = ("cross_entropy_loss", "nll_loss_nd")
_MEAN = 1
"""PyTorch's code for `reduction="mean"`."""
_TRANSPOSING = {"transpose", "permute", "movedim", "moveaxis", "swapaxes", "t", "T", "mT"}
_PRESERVING = _TRANSPOSING | {
    "detach", "data", "clone", "contiguous", "to", "cpu", "type", "type_as", "float", "double", "long", "int", "view",
    "view_as", "reshape", "reshape_as", "flatten", "squeeze", "unsqueeze", "softmax", "log_softmax", "exp",
}  # fmt: skip
"""Functions whose result holds the same predictions or labels as their first argument."""
_SELECTING = {"getitem", "index_select", "masked_select", "gather"}
_FILLING = {"full", "full_like", "new_full", "zeros_like"}


@contextmanager
def intercept(owner: Any, name: str, record: Callable[[tuple[Any, ...], Any], None]) -> Iterator[None]:
    """Pass the positional arguments and the result of each call of a function or method to `record`."""
    function = getattr(owner, name)
    is_own = name in vars(owner)

    def call(*args: Any, **kwargs: Any) -> Any:
        result = function(*args, **kwargs)
        record(args, result)
        return result

    setattr(owner, name, call)
    try:
        yield
    finally:
        if is_own:
            setattr(owner, name, function)
        else:
            delattr(owner, name)


@dataclass(frozen=True)
class CrossEntropyCall:
    """Arguments of a call whose targets are class indices."""

    scores: torch.Tensor
    targets: torch.Tensor
    class_weights: torch.Tensor | None
    reduction: int
    ignore_index: int
    result: torch.Tensor | None = None

    @property
    def weights(self) -> torch.Tensor:
        """Weight of each target, which is 0 if it is ignored."""
        is_counted = self.targets != self.ignore_index
        if self.class_weights is None:
            return is_counted.float()
        return self.class_weights.detach()[self.targets.long().masked_fill(~is_counted, 0)] * is_counted

    @property
    def is_mean(self) -> bool:
        """Whether the result is divided by the sum of the weights."""
        return self.reduction == _MEAN

    @property
    def rows(self) -> torch.Tensor:
        """The scores, with a row for each target."""
        classes_last = self.scores.movedim(1, -1) if self.scores.ndim > 2 else self.scores
        return classes_last.reshape(-1, classes_last.shape[-1])

    def repeats(self, other: CrossEntropyCall) -> bool:
        """Return whether another call has the same predictions and targets."""
        if self.ignore_index != other.ignore_index or not have_equal_values(self.targets, other.targets):
            return False
        return torch.equal(self.rows.argmax(1), other.rows.argmax(1))

    def count_hits(self) -> tuple[int, int]:
        """Return the number of targets that have the highest score, and of all that are not ignored."""
        is_counted = self.weights.flatten() > 0
        is_hit = self.rows.argmax(1) == self.targets.flatten()
        return int((is_hit & is_counted).sum()), int(is_counted.sum())


def run_eagerly() -> AbstractContextManager[Any]:
    """Return a context that suspends `torch.compile`, whose code bypasses the functions that are observed."""
    if "torch._dynamo" not in sys.modules:  # nothing is compiled, and the import takes seconds
        return nullcontext()
    context: AbstractContextManager[Any] = torch.compiler.set_stance("force_eager")
    return context


@contextmanager
def record_cross_entropy() -> Iterator[list[CrossEntropyCall]]:
    """Collect the calls in a block, however the user has imported the functions.

    A `TorchFunctionMode` would disable the fast path of attention layers, which changes their outputs. If PyTorch
    lacks the private functions that are wrapped instead, no call is seen, and the shapes decide what is scored.
    """
    calls: list[CrossEntropyCall] = []

    def record(args: tuple[Any, ...], result: Any) -> None:
        if len(args) >= 5 and not args[1].is_floating_point():
            calls.append(replace(CrossEntropyCall(*args[:5]), result=result))

    native = getattr(torch._C, "_nn", None)
    with run_eagerly(), ExitStack() as stack:
        for name in _NATIVE_FUNCTIONS:
            if hasattr(native, name):
                stack.enter_context(intercept(native, name, record))
        yield calls


def read_calls(calls: Sequence[CrossEntropyCall], num_rows: int, ignore_index: int) -> Prediction:
    """Return what some calls scored, divided evenly into rows. The last rows are padded with ignored targets."""
    scores = torch.cat([call.rows.detach() for call in calls])
    targets = torch.cat([call.targets.flatten().long() for call in calls])
    valid = torch.cat([call.weights.flatten() > 0 for call in calls]) & (targets != ignore_index)
    padding = -len(targets) % num_rows if len(targets) else num_rows
    if padding:
        scores = functional.pad(scores, (0, 0, 0, padding))
        targets = functional.pad(targets, (0, padding))
        valid = functional.pad(valid, (0, padding))
    return Prediction(Task.MULTI_CLASS, scores, targets, valid).reshape_rows(num_rows)


@dataclass(frozen=True)
class _Link:
    source: torch.Tensor
    function: str
    mixes_rows: bool = False


class Lineage(TorchFunctionMode):
    """Context that records which tensors are sliced, reshaped or rescaled from one other tensor."""

    def __init__(self) -> None:
        super().__init__()
        self._links: dict[int, _Link] = {}
        self._tensors: list[torch.Tensor] = []  # the references keep the IDs unique
        self._constants: set[int] = set()

    def __torch_function__(self, func: Any, types: Any, args: Sequence[Any] = (), kwargs: Any = None) -> Any:
        is_property = getattr(func, "__name__", "") == "__get__"
        name = getattr(func.__self__ if is_property else func, "__name__", "").strip("_")
        result = func(*args, **(kwargs or {}))
        operands = list_tensors((args, kwargs))
        for tensor in list_tensors(args[0] if name == "setitem" else result):
            self._link(tensor, name, operands)
        return result

    def _link(self, tensor: torch.Tensor, name: str, operands: list[torch.Tensor]) -> None:
        if name in _FILLING:
            self._constants.add(id(tensor))
            self._tensors.append(tensor)
        if name == "where" and not tensor.is_floating_point():  # the other labels may be a tensor of padding
            operands = [item for item in operands if id(item) not in self._constants]
        if name in _PRESERVING or name in _SELECTING:
            sources = operands[:1]
        elif tensor.is_floating_point():
            sources = [item for item in operands if item.numel() > 1]  # a single number is a scale
        elif name == "cat":  # labels are shifted by appending padding
            sources = operands[:1]
        else:
            sources = [item for item in operands if item.numel() > 1 and item.dtype != torch.bool]
        if len(sources) != 1:
            self._links.pop(id(tensor), None)
        elif sources[0] is not tensor:
            is_indexed = name in _SELECTING and len(operands) > 1
            self._links[id(tensor)] = _Link(sources[0], name, is_indexed or name in _TRANSPOSING)
            self._tensors.append(tensor)
        elif name not in _PRESERVING and (link := self._links.get(id(tensor))):  # modified in place
            self._links[id(tensor)] = _Link(link.source, name, link.mixes_rows)

    def _trace(self, tensor: torch.Tensor) -> list[_Link]:
        """Return the links from a tensor back to its origin."""
        links: list[_Link] = []
        while (link := self._links.get(id(tensor))) and len(links) <= len(self._links):
            links.append(link)
            tensor = link.source
        return links

    def is_taken_from(self, argument: torch.Tensor, returned: Any) -> bool:
        """Return whether an argument of the loss was derived from a returned tensor, or from an equivalent one."""
        if not isinstance(returned, torch.Tensor) or returned.is_floating_point() < argument.is_floating_point():
            return False
        equivalents = [returned]
        for link in self._trace(returned):
            if link.function not in _PRESERVING:
                break
            equivalents.append(link.source)
        origins = [argument, *(link.source for link in self._trace(argument))]
        return any(_are_same(origin, equivalent) for origin in origins for equivalent in equivalents)

    def find_differentiable(self, tensor: torch.Tensor) -> list[torch.Tensor]:
        """Return a tensor and those from which it was detached or copied, if they require gradients."""
        copies = [tensor, *(link.source for link in self._trace(tensor) if link.function in _PRESERVING)]
        return [item for item in copies if item.requires_grad and item.shape == tensor.shape]

    def mixes_rows(self, tensor: torch.Tensor) -> bool:
        """Return whether a tensor was transposed or selected by a mask, which hides the sample of each element."""
        return any(link.mixes_rows for link in self._trace(tensor))


def _are_same(first: torch.Tensor, second: torch.Tensor) -> bool:
    """Return whether two tensors are identical, or are equal with too many distinct values for a coincidence."""
    return first is second or (have_equal_values(first, second) and len(set(first.flatten()[:1000].tolist())) > 2)
