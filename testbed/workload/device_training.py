"""Local steps that keep the model and the optimiser's state on a GPU.

The model and each vector of the state cross to the device once and return once, however many steps there are.
`torch.optim` updates a copy of the parameters, which is loaded before each step. As on the CPU, it therefore does not
matter if the forward pass modifies or moves the module's own parameters.
"""

from __future__ import annotations

from typing import Any

import torch

from testbed.api import Vector
from testbed.spec.run import Workload
from testbed.workload.backends.pytorch import TorchBackend
from testbed.workload.optimiser import EPSILON, Optimiser


class DeviceTraining:
    """Copy of a model and of an optimiser on the device. The optimiser must satisfy `matches_torch`."""

    def __init__(self, net: TorchBackend, workload: Workload, model: Vector, optimiser: Optimiser, device: str) -> None:
        self._net = net
        self._optimiser = optimiser
        self._steps = optimiser.steps
        self._model = torch.from_numpy(model.copy()).to(device)  # the caller's array may be read-only or strided
        self._parameters = net.split(self._model)
        self._torch_optimiser, keys = _make_optimiser(workload, self._parameters)
        self._host_state = [torch.from_numpy(vector) for vector in optimiser.list_buffers(model)]
        self._state = [vector.to(device) for vector in self._host_state]
        for key, vector in zip(keys, self._state, strict=True):
            for parameter, part in zip(self._parameters, net.split(vector), strict=True):
                self._torch_optimiser.state[parameter][key] = part

    def compute_gradient(self, inputs: Any, labels: Any) -> float:
        """Compute the gradient of a batch for the next `step`, and return the loss."""
        gradients, loss = self._net.compute_device_gradient(self._model, inputs, labels)
        for parameter, gradient in zip(self._parameters, gradients, strict=True):
            parameter.grad = gradient
        return loss

    def step(self, lr: float) -> None:
        """Update the model."""
        self._torch_optimiser.param_groups[0]["lr"] = float(lr)
        for state in self._torch_optimiser.state.values():
            if "exp_avg" in state:  # `Optimiser` also counts the steps in which a tensor was unused
                state["step"] = torch.tensor(float(self._steps), device="cpu")
        self._torch_optimiser.step()
        self._steps += 1

    def finish(self) -> Vector:
        """Update the state of the original optimiser, and return the model."""
        for host_vector, vector in zip(self._host_state, self._state, strict=True):
            host_vector.copy_(vector)
        self._optimiser.steps = self._steps
        return self._model.cpu().numpy()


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
