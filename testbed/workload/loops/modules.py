"""A node's own modules, batches and losses, and the conversion of its models to the vectors that are evaluated."""

from collections.abc import Mapping
from functools import cached_property
from typing import Any

import torch
from torch import nn

from testbed.api import ComputeError, Vector
from testbed.api.tensors import is_vector
from testbed.workload.datasets.batches import split_batch
from testbed.workload.objective import Objective
from testbed.workload.seeding import keep_global_rngs
from testbed.workload.steps.calling import to_device
from testbed.workload.steps.lightning import SkippedBatch
from testbed.workload.steps.step import Step

type State = dict[str, torch.Tensor]


class Modules:
    """One node's access to a workload."""

    def __init__(self, objective: Objective) -> None:
        self.objective = objective
        self._net = objective.torch_net
        self._step: Step | None = None
        """The workload's step, for the module that was used last."""

    def build(self, vector: Vector) -> nn.Module:
        """Return a new module with the values of a model's vector or of a result of `to_vector`."""
        module = self._net.build_module()
        tensors = _list_tensors(module)
        for name, value in self._to_state(vector).items():
            tensors[name].detach().copy_(value)
        return module

    def _to_state(self, vector: Vector) -> State:
        net = self._net
        values = torch.from_numpy(vector)
        parameters = dict(zip(net.parameters, net.split(values[: len(net.initial)]), strict=True))
        return parameters | net.submitted.initial | net.submitted.decode(values[len(net.initial) :])

    @cached_property
    def _frozen(self) -> State:
        return {
            name: parameter for name, parameter in self._net.module.named_parameters() if not parameter.requires_grad
        }

    @cached_property
    def initial_state(self) -> State:
        """All tensors of the initial model, which must not be modified."""
        return self._to_state(self.objective.initial) | self._frozen

    def get_trained_state(self, module: nn.Module) -> State:
        """Return the parameters that are trained in the workload or in a module, and the buffers that change."""
        net = self._net
        tensors = _list_tensors(module)
        names = net.parameters.keys() | net.submitted.trained.keys()
        for name, initial in net.submitted.initial.items():  # a buffer may first change after a warm-up
            if name not in names and name in tensors and not _is_close(tensors[name], initial):
                names.add(name)
        return {name: tensor.detach() for name, tensor in tensors.items() if tensor.requires_grad or name in names}

    def to_vector(self, model: Any) -> Vector:
        """Return the parameters of a module, a `state_dict` or a vector, followed by its buffers.

        Raises:
            ComputeError: If it is not the workload's model.
        """
        net = self._net
        if is_vector(model):
            state = dict(zip(net.parameters, net.split(torch.tensor(model)), strict=True))
        elif isinstance(model, nn.Module | Mapping):
            state = _list_tensors(model) if isinstance(model, nn.Module) else dict(model)
            self._check_state(state)
        else:
            raise ComputeError(f"node.snapshot got a {type(model).__name__}; pass a module or its state_dict()")
        parts = [state[name].detach().reshape(-1) for name in net.parameters] + net.submitted.encode(state)
        return torch.cat([part.to("cpu", torch.float32) for part in parts]).numpy()

    def _check_state(self, state: State) -> None:
        if missing := [name for name in self._net.parameters if name not in state]:
            hint = "submit all trainable parameters, under the names that node.build_model() gives them"
            raise ComputeError(f'the submitted model lacks "{missing[0]}"; {hint}')
        for name, initial in self.initial_state.items():
            value = state.get(name, initial)
            if not isinstance(value, torch.Tensor) or value.shape != initial.shape:
                raise ComputeError(f'the submitted "{name}" must be a tensor of shape {tuple(initial.shape)}')
            # A mean of equal values may differ from them by rounding.
            if name in self._frozen and not (value is initial or _is_close(value, initial)):
                hint = "leave requires_grad on when you build the model, and freeze the parameter in your loop"
                raise ComputeError(
                    f'"{name}" has changed, but the workload\'s frozen parameters are not scored; {hint}'
                )

    def read_batch(self, rank: int, start: int, size: int) -> Any:
        """Return a mini-batch of a worker, as a `DataLoader` would."""
        batch = self.objective.read_whole_batch(rank, start, size)
        return batch if self._net.device == "cpu" else to_device(batch, self._net.device)

    def _is_mixed(self, labels: Any) -> bool:
        """Return whether the loop has turned class indices into probabilities, as mixup does, for the built-in loss."""
        if not (isinstance(labels, torch.Tensor) and labels.ndim == 2 and labels.is_floating_point()):
            return False
        return labels.shape[1] > 1 and self._has_class_indices

    @cached_property
    def _has_class_indices(self) -> bool:
        with keep_global_rngs():
            _, labels = split_batch(self.read_batch(0, 0, 2))
        has_indices = isinstance(labels, torch.Tensor) and labels.ndim == 1 and not labels.is_floating_point()
        return has_indices and self._net.step.is_built_in

    def compute_loss(self, module: nn.Module, batch: Any, samples: int) -> torch.Tensor:
        """Return the workload's loss. `samples` is the progress of all workers, which a Lightning module may read."""
        if not isinstance(module, nn.Module):
            raise ComputeError(f"node.loss got a {type(module).__name__}; call it as node.loss(module, batch)")
        inputs, labels = split_batch(batch)
        if self._is_mixed(labels):
            return nn.functional.cross_entropy(module(inputs), labels)
        if self._step is None or self._step.module is not module:
            if self._net.trainer and getattr(module, "_trainer", None) is None:  # Lightning omits it from a copy
                self._net.lend_trainer(module)
            self._step = self._net.step.bind(module, inputs, labels)
        if self.objective.workload.training_step and self._step.info.lazy:
            inputs = batch
        if self.objective.workload.traits.reads_progress:
            module.trainer.training_samples = samples  # type: ignore[union-attr]
        try:
            return self._step.compute_training_loss(inputs, labels)
        except SkippedBatch:  # no parameter gets a gradient
            return torch.zeros((), requires_grad=True)


def _list_tensors(module: nn.Module) -> State:
    return dict(module.named_parameters()) | dict(module.named_buffers())


def _is_close(value: torch.Tensor, initial: torch.Tensor) -> bool:
    value = value.detach().to(initial)
    if value.shape != initial.shape:
        return False
    return torch.equal(value, initial) or torch.allclose(value, initial, rtol=1e-5, atol=0, equal_nan=True)
