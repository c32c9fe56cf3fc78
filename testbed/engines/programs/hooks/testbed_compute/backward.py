"""Charging of PyTorch training steps at the autograd engine, through which every backward pass runs.

A step is one forward and backward pass. Its forward part is charged when the backward pass starts, because only then
is it known that the computation was training. The rest elapses as gradients become ready, in proportion to parameter
size, so communication overlaps with the backward pass as it does on real hardware. Modules and optimisers are not
hooked, so the charge does not depend on how a model is called or updated.
"""

from __future__ import annotations

import contextlib
import threading
import weakref
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Any

import torch

from .device import get_device
from .tracing import hide_from_dynamo, is_tracing

FORWARD_FRACTION = 1 / 3
"""Fraction of a step spent in the forward pass. The backward pass takes about twice as long."""
STEP_KEY = "testbed_step"
"""Key in `Node.metadata` for the step that has paid for a node of a retained graph."""


class _Graph:
    """The part of the autograd graph that is reachable from the roots of a backward pass."""

    def __init__(self, roots: Sequence[Any]) -> None:
        self.operations: list[Any] = []
        self.consumers: dict[Any, list[Any]] = {}
        """The operations that use each leaf, by the leaf's `AccumulateGrad` node."""
        stack: list[Any] = [root.grad_fn if isinstance(root, torch.Tensor) else root.node for root in roots]
        seen: set[Any] = {None}
        while stack:
            node = stack.pop()
            if node in seen:
                continue
            seen.add(node)
            self.operations.append(node)
            for child, _ in node.next_functions:
                if type(child).__name__ == "AccumulateGrad":
                    self.consumers.setdefault(child, []).append(node)
                else:
                    stack.append(child)
        parameters = [leaf for leaf in self.consumers if isinstance(leaf.variable, torch.nn.Parameter)]
        self.has_parameters = bool(parameters)
        self.sizes: dict[Any, int] = {leaf: leaf.variable.numel() for leaf in parameters or self.consumers}
        """Number of elements of each parameter, or of each leaf if the program trains plain tensors."""


class _Step:
    """What the latest step has differentiated, for recognising further backward passes that belong to it."""

    def __init__(self) -> None:
        self._versions: dict[int, int] = {}
        self._leaves: list[weakref.ref[torch.Tensor]] = []
        self._is_retained = False

    def add(self, graph: _Graph, retain_graph: bool) -> None:
        self._leaves += [weakref.ref(leaf.variable) for leaf in graph.consumers]
        self._versions.update({id(leaf.variable): leaf.variable._version for leaf in graph.sizes})
        if retain_graph:
            self._is_retained = True
            for node in graph.operations:
                node.metadata[STEP_KEY] = self

    def is_continued_by(self, graph: _Graph, gradients: Sequence[Any]) -> bool:
        """Return whether a pass continues this step, instead of following a new forward pass of its parameters."""
        if not (self._is_retained and any(map(self._has_paid_for, graph.operations))) and not self._produced(gradients):
            return False
        return all(
            self._versions[id(leaf.variable)] == leaf.variable._version
            and all(map(self._has_paid_for, graph.consumers[leaf]))
            for leaf in graph.sizes
            if id(leaf.variable) in self._versions
        )

    def _has_paid_for(self, node: Any) -> bool:
        return node.metadata.get(STEP_KEY) is self

    def _produced(self, gradients: Sequence[Any]) -> bool:
        """Return whether a pass resumes from a detached activation, as in `hidden.backward(detached.grad)`."""
        leaves = (leaf() for leaf in self._leaves)
        produced = {id(leaf.grad) for leaf in leaves if leaf is not None and leaf.is_leaf and leaf.grad is not None}
        return any(id(gradient) in produced for gradient in gradients)


class _Budget:
    """The duration of a backward pass, which is spent as gradients become ready."""

    def __init__(self, seconds: float) -> None:
        self.remaining = self._seconds = seconds
        self.size = 0
        """Number of parameter elements seen so far, including those of nested passes."""
        self.first_size = 0
        """Number of parameter elements in the first pass, which identifies the model."""

    def spend(self, size: int, _: Any) -> None:
        total = max(1, self.size, _state.total_sizes.get(self.first_size, 0))
        seconds = min(self.remaining, self._seconds * size / total)
        self.remaining -= seconds
        get_device().compute(seconds)


class _State(threading.local):
    def __init__(self) -> None:
        self.budget: _Budget | None = None
        self.step = _Step()
        self.total_sizes: dict[int, int] = {}
        """Final `size` of earlier budgets by `first_size`, because nested passes cannot be seen in advance."""


_state = _State()


@contextlib.contextmanager
def spread_over_gradients(seconds: float) -> Iterator[None]:
    """Charge `seconds` in total for the backward passes in this context, which are not counted as steps."""
    outer, budget = _state.budget, _Budget(seconds)
    _state.budget = budget
    try:
        yield
    finally:
        _state.budget = outer
    _state.total_sizes[budget.first_size] = budget.size
    get_device().compute(budget.remaining)


def _run_with_budget(run: Callable[[], Any], graph: _Graph) -> Any:
    budget = _state.budget
    if budget is None or not budget.remaining:
        return run()
    budget.size += sum(graph.sizes.values())
    budget.first_size = budget.first_size or budget.size
    # Pre-hooks run before DDP's reducer and other post-accumulation hooks.
    handles = [leaf.register_prehook(partial(budget.spend, size)) for leaf, size in graph.sizes.items()]
    try:
        return run()
    finally:
        for handle in handles:
            handle.remove()


def _is_input_gradient(graph: _Graph, inputs: Sequence[Any]) -> bool:
    """Return whether a pass differentiates a model only with respect to its inputs."""
    is_model = graph.has_parameters and bool(inputs)
    return is_model and not any(isinstance(tensor, torch.nn.Parameter) for tensor in inputs)


class ChargingEngine(torch._C._ImperativeEngine):
    """Autograd engine that charges compute time."""

    @hide_from_dynamo
    def run_backward(self, *args: Any, **kwargs: Any) -> Any:
        run = partial(super().run_backward, *args, **kwargs)
        names = ("tensors", "grad_tensors", "keep_graph", "create_graph", "inputs")
        call = {**dict(zip(names, args)), **kwargs}  # noqa: B905
        if is_tracing():
            return run()
        graph = _Graph(call["tensors"])
        if _state.budget is not None:  # nested, as in reentrant checkpointing
            return _run_with_budget(run, graph)
        device = get_device()
        is_penalty = call["create_graph"] and _is_input_gradient(graph, call.get("inputs") or ())
        if is_penalty or not graph.sizes:  # a gradient penalty is part of the forward pass of a later step
            with spread_over_gradients(0.0):
                return run()
        is_new = not _state.step.is_continued_by(graph, call["grad_tensors"])
        if is_new:
            _state.step = _Step()
            device.model_bytes = sum(size * leaf.variable.element_size() for leaf, size in graph.sizes.items())
        _state.step.add(graph, call["keep_graph"])
        seconds = device.step_time * device.get_slowdown() if is_new else 0.0
        device.compute(FORWARD_FRACTION * seconds)
        with spread_over_gradients((1 - FORWARD_FRACTION) * seconds):
            result = _run_with_budget(run, graph)
        device.flush(steps=int(is_new))
        return result


def install() -> None:
    """Replace the autograd engine's Python handle."""
    torch.autograd.Variable._execution_engine = ChargingEngine()
