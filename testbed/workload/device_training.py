"""Local steps that `torch.optim` takes on the module's own parameters.

On a GPU, the model and each vector of the state cross to the device once and return once, however many steps there are.
"""

from abc import ABC, abstractmethod
from typing import Any

import torch

from testbed.api import Vector
from testbed.spec.run import Workload
from testbed.workload.backends.pytorch import TorchBackend
from testbed.workload.optimiser import EPSILON, Optimiser
from testbed.workload.torch_optim.handle import TorchOptimiser
from testbed.workload.torch_optim.stepper import Stepper


class DeviceTraining(ABC):
    """A model on the device."""

    def __init__(self, net: TorchBackend, model: Vector) -> None:
        self._net = net
        self._model = net.borrow_parameters(model)
        self._gradients: list[torch.Tensor | None] = []

    def compute_gradient(self, inputs: Any, labels: Any) -> float:
        """Compute the gradient of a batch for the next `step`, and return the loss."""
        self._gradients, loss = self._net.compute_tensor_gradients(inputs, labels)
        if not self._net.marks_used:  # as in a gradient vector
            pairs = zip(self._net.parameters.values(), self._gradients, strict=True)
            self._gradients = [torch.zeros_like(p) if gradient is None else gradient for p, gradient in pairs]
        return loss

    @abstractmethod
    def step(self, lr: float, samples: int) -> None:
        """Update the model, given the rate and the samples of all workers."""

    def finish(self) -> Vector:
        """Update the state of the original optimiser, and return the model."""
        return self._model.clone().cpu().numpy()


class TorchTraining(DeviceTraining):
    """Steps of the user's PyTorch optimiser."""

    def __init__(self, net: TorchBackend, stepper: Stepper, model: Vector, optimiser: TorchOptimiser) -> None:
        super().__init__(net, model)
        self._stepper = stepper
        self._optimiser = optimiser

    def step(self, lr: float, samples: int) -> None:
        optimiser = self._optimiser
        gradients = self._gradients
        if optimiser.max_norm is not None and (used := [gradient for gradient in gradients if gradient is not None]):
            norm = torch.linalg.vector_norm(torch.stack([torch.linalg.vector_norm(gradient) for gradient in used]))
            factor = (optimiser.max_norm / norm).clamp(max=1)
            # Two gradients may share their memory.
            gradients = [None if gradient is None else gradient * factor for gradient in gradients]
        optimiser.state = self._stepper.step(optimiser.state, self._model, gradients, lr, samples)
        optimiser.steps += 1


class BuiltInTraining(DeviceTraining):
    """Steps of the `torch.optim` equivalent of a built-in optimiser, which must satisfy `matches_torch`."""

    def __init__(self, net: TorchBackend, workload: Workload, model: Vector, optimiser: Optimiser) -> None:
        super().__init__(net, model)
        self._optimiser = optimiser
        self._steps = optimiser.steps
        self._skips = optimiser.skips.copy()
        self._parameters = net.split(self._model)
        self._torch_optimiser, keys = _make_optimiser(workload, self._parameters)
        self._host_state = [torch.from_numpy(vector) for vector in optimiser.list_buffers(model)]
        self._state = [vector.to(net.device) for vector in self._host_state]
        for key, vector in zip(keys, self._state, strict=True):
            for parameter, part in zip(self._parameters, net.split(vector), strict=True):
                self._torch_optimiser.state[parameter][key] = part
        if "exp_avg" in keys:
            for index, parameter in enumerate(self._parameters):
                skips = float(self._skips[index]) if len(self._skips) else 0.0
                self._torch_optimiser.state[parameter]["step"] = torch.tensor(self._steps - skips, device="cpu")

    def step(self, lr: float, samples: int) -> None:
        self._torch_optimiser.param_groups[0]["lr"] = float(lr)
        for parameter, gradient in zip(self._parameters, self._gradients, strict=True):
            parameter.grad = gradient
        self._torch_optimiser.step()
        self._steps += 1
        if len(self._skips):
            self._skips += [gradient is None for gradient in self._gradients]

    def finish(self) -> Vector:
        for host_vector, vector in zip(self._host_state, self._state, strict=True):
            host_vector.copy_(vector)
        self._optimiser.steps = self._steps
        self._optimiser.skips[:] = self._skips
        return super().finish()


def _make_optimiser(workload: Workload, parameters: list[torch.Tensor]) -> tuple[torch.optim.Optimizer, list[str]]:
    """Return PyTorch's optimiser, and its names for the vectors of `Optimiser.list_buffers`."""
    if workload.optimiser == "sgd":
        sgd = torch.optim.SGD(parameters, momentum=workload.momentum, weight_decay=workload.weight_decay)
        return sgd, ["momentum_buffer"] if workload.momentum else []
    adam_class = {"adam": torch.optim.Adam, "adamw": torch.optim.AdamW}[workload.optimiser]
    betas = float(workload.betas[0]), float(workload.betas[1])
    adam = adam_class(parameters, betas=betas, eps=EPSILON, weight_decay=workload.weight_decay)
    return adam, ["exp_avg", "exp_avg_sq"]


def is_out_of_memory(error: BaseException) -> bool:
    """Return whether the device's memory ran out, possibly in the user's code."""
    return any(isinstance(item, torch.cuda.OutOfMemoryError) for item in (error, error.__cause__))
