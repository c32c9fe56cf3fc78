"""Calls of a Lightning module's `training_step` and `validation_step`, and what can be observed of them."""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Any

import torch
from torch import nn

from testbed.usercode.loader import read_signature
from testbed.workload.datasets.batches import split_batch
from testbed.workload.steps.calling import FirstSuccessful, get_logits, to_device
from testbed.workload.steps.cross_entropy import CrossEntropyCall, intercept, record_cross_entropy
from testbed.workload.steps.observation import Ancestry, LabelTracker, copy_batch, have_equal_values

RETURNED = "its return value"
CROSS_ENTROPY = "its cross-entropy"
_QUALIFIERS = {"loss", "val", "valid", "validation", "eval", "test", "total", "mean", "avg", "batch", "step", "epoch"}
"""Words in the name of a whole loss, as opposed to one of its terms."""


@dataclass
class Observed:
    """What one call did."""

    returned: Any = None
    labels: Any = None
    """The labels of the batch, after the module's batch-transfer hooks."""
    numbers: dict[str, torch.Tensor] = field(default_factory=dict)
    """The single numbers that it returned or logged, by name."""
    outputs: list[tuple[nn.Module, torch.Tensor | None]] = field(default_factory=list)
    """The outputs of the observed modules, in the order in which they returned."""
    inputs: dict[int, torch.Tensor] = field(default_factory=dict)
    """The first tensor that each of those modules received, by the module's ID."""
    calls: list[CrossEntropyCall] = field(default_factory=list)

    def add_numbers(self, values: Mapping[Any, Any]) -> None:
        """Keep the single numbers among some values."""
        for name, value in values.items():
            if isinstance(value, float) or (isinstance(value, torch.Tensor) and value.numel() == 1):
                self.numbers[str(name)] = torch.as_tensor(value).reshape(())

    def get_output(self, module: nn.Module | None, position: int = -1) -> torch.Tensor | None:
        """Return one of a module's outputs, or None if it was not called that often."""
        with suppress(IndexError):
            return [output for source, output in self.outputs if source is module][position]
        return None

    def find_loss_name(self) -> str:
        """Return the name of the number that is the whole loss, or an empty string."""
        names = [name for name in self.numbers if "loss" in name.lower()]
        for name in names:
            if _QUALIFIERS.issuperset(re.findall("[a-z]+", name.lower())):
                return name
        if RETURNED in self.numbers and self.numbers[RETURNED].requires_grad:
            return RETURNED
        if not names and CROSS_ENTROPY in self.numbers:
            return CROSS_ENTROPY
        return names[0] if len(names) == 1 else ""


def record_modules(modules: Sequence[nn.Module | None], call: Callable[[], Any]) -> Observed:
    """Make a call, and collect the inputs and outputs of some modules."""
    observed = Observed()

    def record(module: nn.Module, args: tuple[Any, ...], output: Any) -> None:
        observed.outputs.append((module, get_logits(output)))
        if args and isinstance(args[0], torch.Tensor):
            observed.inputs.setdefault(id(module), args[0])

    with ExitStack() as stack:
        for module in modules:
            if module is not None:
                stack.enter_context(intercept(module, "forward", partial(record, module)))
        observed.returned = call()
    return observed


def overrides(module: nn.Module, name: str) -> bool:
    """Return whether a module is a `LightningModule` that defines one of that class's methods itself."""
    base = next((cls for cls in type(module).__mro__ if cls.__name__ == "LightningModule"), None)
    return base is not None and getattr(type(module), name, None) is not getattr(base, name, None)


def join_batch(inputs: Any, labels: Any, *, unpack: bool) -> Any:
    """Invert `split_batch`, which gives the same for `[a, b, y]` and `[(a, b), y]`, and for `[x]` and `x`."""
    if labels is None:
        return [inputs] if unpack and isinstance(inputs, torch.Tensor) else inputs
    if isinstance(inputs, tuple) and unpack:
        return [*inputs, labels]
    if isinstance(inputs, (torch.Tensor, tuple, list)) or not unpack:
        return [inputs, labels]
    return inputs  # a dict or an object, which usually includes its labels


class BatchHooks:
    """The hooks through which Lightning passes every batch."""

    def __init__(self, module: nn.Module, device: str) -> None:
        arguments = {
            "on_before_batch_transfer": (0,),
            "transfer_batch_to_device": (torch.device(device), 0),
            "on_after_batch_transfer": (0,),
        }
        self._calls = [(getattr(module, name), values) for name, values in arguments.items() if overrides(module, name)]
        self._device = device
        self._apply_to_pair = FirstSuccessful([partial(self._apply_joined, unpack=flag) for flag in (True, False)])

    def __bool__(self) -> bool:
        return bool(self._calls)

    def apply(self, batch: Any) -> Any:
        """Return a batch after the hooks. They may modify it in place, whereas the dataset must stay the same."""
        if not self._calls:
            return batch
        batch, _ = copy_batch((batch, None))
        for hook, arguments in self._calls:
            batch = hook(batch, *arguments)
        return to_device(batch, self._device)

    def transform(self, inputs: Any, labels: Any) -> tuple[Any, Any]:
        """Return the inputs and the labels of a batch after the hooks."""
        if not self._calls:
            return inputs, labels
        batch = self._apply_to_pair(inputs, labels)
        return split_batch(batch)[0], self.find_labels(batch, labels)

    def _apply_joined(self, inputs: Any, labels: Any, *, unpack: bool) -> Any:
        return self.apply(join_batch(inputs, labels, unpack=unpack))

    def find_labels(self, batch: Any, original: Any) -> Any:
        """Return the labels in a result of `apply`, or the original ones if it has nothing of their shape."""
        labels = split_batch(batch)[1] if self._calls else None
        if isinstance(labels, torch.Tensor) and labels.shape == getattr(original, "shape", None):
            return labels
        return original


class Method:
    """One of a module's step methods."""

    def __init__(self, module: nn.Module, name: str, get_batch_index: Callable[[], int], device: str) -> None:
        self._module = module
        self._name = name
        self._get_batch_index = get_batch_index
        self._hooks = BatchHooks(module, device)
        self.batch: Any = None
        """The batch of the latest call, as the method received it."""
        self._call = FirstSuccessful([partial(self._call_with_batch, unpack=flag) for flag in (True, False)])

    def run(self, inputs: Any, labels: Any, modules: Sequence[nn.Module | None]) -> Observed:
        """Call the method, and collect the outputs of some modules."""
        observed = record_modules(modules, partial(self._call, inputs, labels))
        observed.labels = self._hooks.find_labels(self.batch, labels)
        return observed

    def observe(self, inputs: Any, labels: Any) -> Observed:
        """Call the method, and collect its numbers, its cross-entropies and the outputs of the direct submodules."""
        logged: dict[str, Any] = {}
        with _capture_log(self._module, logged), _truncate_lists(self._module), record_cross_entropy() as calls:
            observed = self.run(inputs, labels, [self._module, *self._module.children()])
        observed.calls = calls
        observed.add_numbers(logged)
        returned = observed.returned
        observed.add_numbers(returned if isinstance(returned, Mapping) else {RETURNED: returned})
        if len(calls) == 1 and calls[0].is_mean:
            observed.add_numbers({CROSS_ENTROPY: calls[0].result})
        return observed

    def _call_with_batch(self, inputs: Any, labels: Any, *, unpack: bool) -> Any:
        self.batch = self._hooks.apply(join_batch(inputs, labels, unpack=unpack))
        function = getattr(self._module, self._name)
        takes_index = len(read_signature(function).parameters) > 1
        return function(self.batch, self._get_batch_index()) if takes_index else function(self.batch)


@contextmanager
def _capture_log(module: nn.Module, logged: dict[str, Any]) -> Iterator[None]:
    """Collect what a module logs, and what it passes to a running mean of TorchMetrics."""

    def log(name: str, value: Any, *args: Any, **options: Any) -> None:
        if not isinstance(value, nn.Module):
            logged[name] = value

    def log_dict(dictionary: Mapping[str, Any], *args: Any, **options: Any) -> None:
        for name, value in dictionary.items():
            log(name, value)

    def log_update(name: str, args: tuple[Any, ...], result: Any) -> None:
        if args:
            log(name, args[0])

    with ExitStack() as stack:
        stack.callback(vars(module).update, log=module.log, log_dict=module.log_dict)
        vars(module).update(log=log, log_dict=log_dict)
        for name, child in module.named_children():
            if type(child).__name__ == "MeanMetric":
                stack.enter_context(intercept(child, "update", partial(log_update, name)))
        yield


@contextmanager
def _truncate_lists(net: nn.Module) -> Iterator[None]:
    """Remove what a block appends to the lists of modules and metrics. No hook clears them at the end of an epoch."""
    lengths = [
        (module, name, len(value))
        for module in net.modules()
        if module is net or hasattr(module, "compute")
        for name, value in vars(module).items()
        if isinstance(value, list)
    ]
    try:
        yield
    finally:
        for module, name, length in lengths:
            if isinstance(value := vars(module).get(name), list):
                del value[length:]


def has_parameters(module: nn.Module) -> bool:
    """Return whether a module has parameters, unlike a loss or a metric."""
    return next(module.parameters(), None) is not None


def find_predictor(observed: Observed, loss: torch.Tensor, tracker: LabelTracker) -> tuple[nn.Module | None, list[int]]:
    """Return the last module whose outputs a loss of the labels uses, if any, and which of its calls gave them."""
    if tracker.depends_on_labels(loss):
        used = Ancestry(loss)
        for module, logits in observed.outputs[::-1]:
            if logits is not None and logits in used and has_parameters(module):
                outputs = [output for source, output in observed.outputs if source is module]
                return module, [index for index, output in enumerate(outputs) if output is not None and output in used]
    return None, [0]


def has_later_logits(
    observed: Observed, tracker: LabelTracker, predictor: nn.Module | None, positions: list[int]
) -> bool:
    """Return whether the only cross-entropy scores an average of a module's outputs, or a further layer."""
    output = observed.get_output(predictor, positions[-1])
    if output is None or len(observed.calls) != 1 or tracker.depends_on_labels(observed.calls[0].scores):
        return False
    return len(positions) > 1 or not Ancestry(observed.calls[0].scores).parameters <= Ancestry(output).parameters


def uses_labels_in_logits(observed: Observed, predictor: nn.Module | None, tracker: LabelTracker) -> bool:
    """Return whether a step subtracts a margin from the label's score, or scores logits against permuted labels."""
    logits = observed.get_output(predictor)
    if logits is None:
        return False
    if tracker.depends_on_labels(logits):
        return True
    calls = [call for call in observed.calls if len(call.scores) == len(logits)]
    for call in calls:
        if tracker.depends_on_labels(call.scores) and not are_close(call.scores.softmax(-1), logits.softmax(-1)):
            return True
    labelled = [call for call in calls if call.scores is logits and tracker.depends_on_labels(call.targets)]
    return not all(have_equal_values(call.targets, labelled[0].targets) for call in labelled)


def have_same_scale(plain: torch.Tensor, altered: torch.Tensor) -> bool:
    """Return whether inputs have been masked, or have roughly kept their mean and standard deviation."""
    if not plain.is_floating_point() or not altered.is_floating_point():
        return True
    if plain.shape == altered.shape and ((altered == 0) | (altered == plain)).float().mean() > 0.5:
        is_kept = (altered == plain) & (plain != 0)
        if is_kept.any():
            return True
    smaller, larger = sorted((plain.std().item(), altered.std().item()))
    return larger <= 2.5 * smaller and abs(plain.mean() - altered.mean()).item() <= larger / 2


def are_close(first: torch.Tensor | None, second: torch.Tensor | None) -> bool:
    """Return whether two optional tensors are equal to rounding error."""
    if first is None or second is None:
        return first is second
    return first.shape == second.shape and torch.allclose(first, second.to(first), 1e-4, 1e-6, equal_nan=True)
