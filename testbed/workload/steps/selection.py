"""Selections of samples that depend on the parameters, as in hard example mining, and how to undo them for scoring.

A selection starts where the model's outputs become a mask or indices. It is undone by making those select everything.
The user's code then still applies its shift, and its masks from the labels or the inputs.
"""

import inspect
import traceback
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import islice, product
from typing import Any

import torch
from torch import nn
from torch.overrides import TorchFunctionMode
from torch.utils._pytree import tree_map_only
from torch.utils.weak import WeakIdKeyDictionary

from testbed.usercode.errors import UserCodeError
from testbed.workload.seeding import seed_global_rngs
from testbed.workload.steps.cross_entropy import CrossEntropyCall, record_cross_entropy
from testbed.workload.steps.observation import have_equal_values, list_tensors, perturb_parameters

type Location = tuple[str, int, str]
"""File, line and name of a call of one of PyTorch's functions."""
type Overrides = Mapping[Location, bool]
"""Whether the mask or the indices from each location are to cover everything, or else nothing."""
type Run = Callable[[], tuple[Any, Any]]
"""Function that computes the loss of one batch, and returns its predictions and targets."""

NOISE_SCALES = (0.1, 1.0, 1.0, 10.0, 10.0)
MAX_COMBINATIONS = 16
_SUBSCRIPTS = {"getitem", "setitem"}
_INDEXING_BY_AXIS = {"index_select", "gather", "scatter", "index_fill"}
_CONVERSIONS = {"to", "type_as", "view_as", "reshape_as", "expand_as"}
"""Functions that use only the type or the shape of their second tensor."""
_EXPORTS = {"numpy", "array", "tolist", "item", "bool", "int", "float", "index"}


@dataclass(frozen=True)
class _Dependence:
    """How a tensor depends on the parameters."""

    is_computed: bool = False
    """Whether its values are computed from them, as opposed to being selected by such values."""
    locations: frozenset[Location] = frozenset()


class SelectionTracker(TorchFunctionMode):
    """Context that follows the parameters through PyTorch's functions, and replaces the selections in `overrides`."""

    def __init__(self, overrides: Overrides) -> None:
        super().__init__()
        self._overrides = overrides
        self._known: Any = WeakIdKeyDictionary()
        self.is_complete = True
        """Whether nothing that depends on the parameters has left PyTorch, for example as a NumPy array."""

    def describe(self, value: Any) -> _Dependence:
        """Return how a value depends on the parameters."""
        if not isinstance(value, torch.Tensor):
            return _Dependence()
        return self._known.get(value) or _Dependence(value.requires_grad)

    def __torch_function__(self, func: Any, types: Any, args: Sequence[Any] = (), kwargs: Any = None) -> Any:
        name = getattr(func, "__name__", "").strip("_")
        kwargs = kwargs or {}
        operands = list_tensors(args[:1] if name in _CONVERSIONS else (args, kwargs))
        is_new = name.endswith("_like") or name.startswith("new_")
        if is_new or all(self.describe(operand) == _Dependence() for operand in operands):
            return func(*args, **kwargs)

        args, kwargs, indices = self._replace_indices(name, list(args), dict(kwargs))
        values = [operand for operand in operands if not any(operand is index for index in indices)]
        is_computed = any(self.describe(value).is_computed for value in values)
        inherited = frozenset().union(*(self.describe(operand).locations for operand in operands))
        result = func(*args, **kwargs)
        tensors = list_tensors(args[0] if name == "setitem" else result)
        if not tensors and name in _EXPORTS:
            self.is_complete = False
        for tensor in tensors:
            if not is_computed:
                self._known[tensor] = _Dependence(False, inherited)
            elif tensor.dtype == torch.bool:
                location = _locate_call(name)
                self._known[tensor] = _Dependence(False, frozenset([location]))
                if location in self._overrides:
                    tensor.fill_(self._overrides[location])
            elif tensor.is_floating_point():
                self._known[tensor] = _Dependence(True)
            else:
                self._known[tensor] = _Dependence(True, inherited or frozenset([_locate_call(name)]))
        return result

    def _replace_indices(
        self, name: str, args: list[Any], kwargs: dict[str, Any]
    ) -> tuple[list[Any], dict[str, Any], list[torch.Tensor]]:
        """Apply the overrides to the indices among some arguments. Also return the original indices."""
        indices = []
        if name in _SUBSCRIPTS:
            indices = list_tensors(args[1])
            args[1] = tree_map_only(torch.Tensor, self._replace_subscript, args[1]) if indices else args[1]
        elif name in _INDEXING_BY_AXIS:
            args += [kwargs.pop(key) for key in ("input", "dim", "index") if key in kwargs]
            source, axis, index = args[:3]
            indices = [index]
            if (covers_all := self._find_override(index)) is not None:
                args[2] = _make_range(source.shape[axis] if covers_all else 0, index, axis)
        return args, kwargs, indices

    def _replace_subscript(self, index: torch.Tensor) -> Any:
        covers_all = self._find_override(index)
        if covers_all is None:
            return index
        return slice(None) if covers_all else slice(0)

    def _find_override(self, index: torch.Tensor) -> bool | None:
        dependence = self.describe(index)
        if dependence.is_computed and index.ndim:
            for location in sorted(dependence.locations & self._overrides.keys()):
                return self._overrides[location]
        return None


def _make_range(size: int, index: torch.Tensor, axis: int) -> torch.Tensor:
    """Return the indices up to `size` along an axis, in the form of `index`."""
    positions = torch.arange(size, device=index.device)
    if index.ndim == 1:
        return positions
    return positions.expand(*index.movedim(axis, -1).shape[:-1], size).movedim(-1, axis)


def _locate_call(name: str) -> Location:
    for frame, line in traceback.walk_stack(inspect.currentframe()):
        if not frame.f_globals.get("__name__", "").startswith(("torch.", "testbed.")):
            return frame.f_code.co_filename, line, name
    return "", 0, name


@dataclass(frozen=True)
class Selection:
    """What a loss or a step selects by the parameters."""

    overrides: Overrides = field(default_factory=dict)
    """The overrides that undo it."""
    remaining_calls: frozenset[int] = frozenset()
    """Positions of the calls of cross-entropy whose targets still depend on the parameters."""
    is_returned: bool = False
    """Whether the targets that the step returns are selected."""

    def __bool__(self) -> bool:
        return bool(self.overrides or self.remaining_calls)


@dataclass(frozen=True)
class _Trial:
    tracker: SelectionTracker
    calls: list[CrossEntropyCall]
    returned: Any
    """The targets that the step returned."""
    is_finite: bool

    @property
    def targets(self) -> list[torch.Tensor]:
        return [*(call.targets for call in self.calls), *list_tensors(self.returned)]

    def has_call_with(self, targets: torch.Tensor) -> bool:
        return any(have_equal_values(call.targets, targets) for call in self.calls)

    def count_labels(self) -> int:
        counts = [int(call.weights.count_nonzero()) for call in self.calls]
        return sum(counts) + sum(targets.numel() for targets in list_tensors(self.returned))


def find_selection(net: nn.Module, run: Run, labels: Any) -> Selection:
    """Find how the targets of a batch with the given labels depend on the parameters.

    Raises:
        UserCodeError: If `run` fails.
    """
    trials = _run_trials(net, run, {})
    first = trials[0]
    if first.tracker.describe(first.returned).is_computed:  # such as the codes of a trainable tokeniser
        return Selection()
    locations: set[Location] = set()
    for trial in trials:
        dependences = map(trial.tracker.describe, trial.targets)
        locations.update(*(item.locations for item in dependences if not item.is_computed))
    is_returned = any(trial.tracker.describe(trial.returned).locations for trial in trials)
    is_returned |= not all(_are_equal(first.returned, trial.returned) for trial in trials[1:])

    if overrides := _choose_overrides(run, sorted(locations), first, labels):
        trials = _run_trials(net, run, overrides)
        first = trials[0]
    remaining = set()
    for position, call in enumerate(first.calls):
        dependence = first.tracker.describe(call.targets)
        is_undone = not dependence.is_computed and dependence.locations <= overrides.keys()
        if not is_undone or not all(trial.has_call_with(call.targets) for trial in trials):
            remaining.add(position)
    return Selection(overrides, frozenset(remaining), is_returned)


def _are_equal(first: Any, second: Any) -> bool:
    return all(map(have_equal_values, list_tensors(first), list_tensors(second), strict=False))


def _run_trial(run: Run, overrides: Overrides) -> _Trial:
    tracker = SelectionTracker(overrides)
    with seed_global_rngs(0), record_cross_entropy() as calls, tracker:
        predictions, targets = run()
    if predictions is not None and not tracker.describe(predictions).is_computed:  # as in a C++ extension
        tracker.is_complete = False
    return _Trial(tracker, calls, targets, all(item.isfinite().all() for item in list_tensors(predictions)))


def _run_trials(net: nn.Module, run: Run, overrides: Overrides) -> list[_Trial]:
    """Run the batch, and repeat it with other parameters if they cannot be followed throughout."""
    first = _run_trial(run, overrides)
    if first.tracker.is_complete:
        return [first]
    if not _are_equal(first.targets, _run_trial(run, overrides).targets):  # they come from a private RNG
        return [first]
    trials = [first]
    for seed, scale in enumerate(NOISE_SCALES):
        with perturb_parameters(net, seed, scale), suppress(UserCodeError):  # the model may overflow
            trial = _run_trial(run, overrides)
            if trial.is_finite:  # or the user's code may have skipped the batch
                trials.append(trial)
    return trials


def _choose_overrides(run: Run, locations: list[Location], original: _Trial, labels: Any) -> Overrides:
    """Return the overrides that keep the most labels, since a mask may mark what is kept or what is dropped."""
    if not locations:
        return {}
    best: Overrides = {}
    best_count = original.count_labels() - 1
    max_returned = max((tensor.numel() for tensor in list_tensors((labels, original.returned))), default=0)
    for values in islice(product((True, False), repeat=len(locations)), MAX_COMBINATIONS):
        overrides = dict(zip(locations, values, strict=True))
        with suppress(UserCodeError):
            trial = _run_trial(run, overrides)
            fits_labels = all(targets.numel() <= max_returned for targets in list_tensors(trial.returned))
            if fits_labels and trial.count_labels() > best_count:
                best = overrides
                best_count = trial.count_labels()
    return best
