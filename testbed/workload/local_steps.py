"""The ways in which a local step updates a PyTorch model. `Training` has the loop that takes the steps."""

from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import SupportsFloat

import numpy as np
import torch

from testbed.api import Vector
from testbed.workload.backends.pytorch import TorchBackend
from testbed.workload.gpu.device_vector import is_on_device, wrap_tensor
from testbed.workload.optimiser import Optimiser
from testbed.workload.steps.step import Batch
from testbed.workload.torch_optim.handle import TorchOptimiser
lazy from testbed.workload.torch_optim.stepper import Stepper


class LocalSteps(ABC):
    """A copy of a model that is being trained."""

    @abstractmethod
    def compute_gradient(self, batch: Batch, *, is_last: bool) -> SupportsFloat:
        """Compute the gradient for the next `update`, and return the loss. Converting it waits for the device."""

    @abstractmethod
    def update(self, lr: float, samples: int) -> None:
        """Update the model, given the rate and the samples of all workers."""

    @abstractmethod
    def get_model(self) -> Vector:
        """Return the model, which is valid until the backend loads another."""


class VectorSteps(LocalSteps):
    """Steps that `Optimiser.step` takes on flat vectors, in the host's memory or in the device's."""

    def __init__(
        self, net: TorchBackend, model: Vector, optimiser: Optimiser,
        regularise: Callable[[Vector, Vector], Vector] | None, *, on_device: bool,
    ) -> None:  # fmt: skip
        """Prepare the steps. Without `regularise`, the optimiser clips each gradient and adds the L2 penalty."""
        self._net = net
        self._optimiser = optimiser
        self._regularise = regularise
        self._gradient: Vector
        self._model: Vector
        if net.device == "cpu":
            self._model = net.borrow_parameters(model).numpy()
        elif on_device:
            self._model = wrap_tensor(net.borrow_parameters(model))
        else:
            self._model = np.array(model)

    def compute_gradient(self, batch: Batch, *, is_last: bool) -> SupportsFloat:
        self._gradient, loss = self._net.start_gradient(self._model, *batch, keep_writes=True)
        return loss

    def update(self, lr: float, samples: int) -> None:
        if self._regularise is not None:
            self._optimiser.step(self._model, self._regularise(self._model, self._gradient), lr)
            return
        # A search for unused tensors would wait for the device.
        is_all_used = is_on_device(self._model) and self._net.used_all_parameters()
        self._optimiser.step(self._model, self._gradient, lr, raw=True, is_all_used=is_all_used)

    def get_model(self) -> Vector:
        return self._model


class _ParameterSteps(LocalSteps):
    """Steps on the module's own parameters, which copy no gradient."""

    def __init__(self, net: TorchBackend, model: Vector) -> None:
        self._net = net
        self._model = net.borrow_parameters(model)
        self._gradients: list[torch.Tensor | None] = []

    def get_model(self) -> Vector:
        return self._model.numpy() if self._net.device == "cpu" else wrap_tensor(self._model)


class PlainSgdSteps(_ParameterSteps):
    """Steps of plain SGD on the CPU."""

    def __init__(self, net: TorchBackend, model: Vector, optimiser: Optimiser) -> None:
        super().__init__(net, model)
        self._optimiser = optimiser

    def compute_gradient(self, batch: Batch, *, is_last: bool) -> SupportsFloat:
        self._gradients, loss = self._net.compute_tensor_gradients(*batch, is_reported=is_last)
        return loss

    def update(self, lr: float, samples: int) -> None:
        self._net.descend(self._gradients, lr)
        self._gradients = []  # the next backward pass can reuse their memory
        self._optimiser.steps += 1


class TorchSteps(_ParameterSteps):
    """Steps of the user's PyTorch optimiser."""

    def __init__(self, net: TorchBackend, model: Vector, optimiser: TorchOptimiser, stepper: Stepper) -> None:
        super().__init__(net, model)
        self._stepper = stepper
        self._optimiser = optimiser

    def compute_gradient(self, batch: Batch, *, is_last: bool) -> SupportsFloat:
        self._gradients, loss = self._net.compute_tensor_gradients(*batch)
        if not self._net.marks_used:  # as in a gradient vector
            pairs = zip(self._net.parameters.values(), self._gradients, strict=True)
            self._gradients = [torch.zeros_like(p) if gradient is None else gradient for p, gradient in pairs]
        return loss

    def update(self, lr: float, samples: int) -> None:
        optimiser = self._optimiser
        gradients = self._gradients
        if optimiser.max_norm is not None and (used := [gradient for gradient in gradients if gradient is not None]):
            norm = torch.linalg.vector_norm(torch.stack([torch.linalg.vector_norm(gradient) for gradient in used]))
            factor = (optimiser.max_norm / norm).clamp(max=1)
            # Two gradients may share their memory.
            gradients = [None if gradient is None else gradient * factor for gradient in gradients]
        optimiser.state = self._stepper.step(optimiser.state, self._model, gradients, lr, samples)
        optimiser.steps += 1
