"""Steps of PyTorch optimisers on the module of a backend, which all nodes of a process share."""

import io
import zlib
from contextlib import nullcontext, redirect_stdout
from dataclasses import dataclass

import numpy as np
import torch
from torch.optim import Optimizer

from testbed.api import Vector
from testbed.spec.run import Workload
from testbed.spec.training import MUON
from testbed.workload.backends.pytorch import USED_MARK, TorchBackend
from testbed.workload.gpu.device_vector import is_on_device, to_tensor
from testbed.workload.seeding import seed_global_rngs
from testbed.workload.steps.lightning_trainer import OptimiserError
from testbed.workload.torch_optim.bfloat16 import Float32Products, has_slow_products
from testbed.workload.torch_optim.factory import attribute_errors, configure, list_groups
from testbed.workload.torch_optim.handle import State
from testbed.workload.torch_optim.packing import Packer
from testbed.workload.torch_optim.scheduler import Schedule


@dataclass
class Optimisers:
    """The optimisers of one node, which implement `LiveState`."""

    items: list[Optimizer]
    packer: Packer

    def pack(self, memory: Vector | None = None) -> Vector:
        for group in list_groups(self.items):
            group["lr"] = 0.0  # each step sets it, and the states of two nodes should differ only in their tensors
        return self.packer.pack(self.items, memory)


class Stepper:
    """The optimisers and the schedule of a workload."""

    def __init__(self, workload: Workload, net: TorchBackend, step_size: int, epoch_size: int) -> None:
        """Create the optimisers for a backend's module. See `Schedule` for the sizes."""
        self._workload = workload
        self._net = net
        self._step_size = step_size
        with seed_global_rngs(0):
            self.configuration = configure(workload, net.module)
        self._packer = Packer(net.module, self.configuration.optimisers, net.device)
        self.schedule = Schedule(workload, self.configuration, step_size, epoch_size)
        sizes = [parameter.numel() for parameter in net.parameters.values()]
        self._starts = np.cumsum([0, *sizes[:-1]]).clip(max=sum(sizes) - 1)
        self._sizes = sizes
        self._widens_products = workload.optimiser == MUON and has_slow_products(net.device)

    def update(self, state: State, model: Vector, gradient: Vector, lr: float, samples: int) -> Optimisers:
        """Take a step on vectors; see `testbed.workload.torch_optim.handle.Update`."""
        # An optimiser may modify or keep the gradient.
        gradient = gradient.astype(np.float32) if is_on_device(gradient) else np.array(gradient, np.float32)
        unused = self._remove_marks(gradient) if self._net.marks_used else []
        gradients: list[torch.Tensor | None] = [*self._net.split(to_tensor(gradient).to(self._net.device))]
        for index in unused:
            gradients[index] = None
        return self.step(state, to_tensor(model), gradients, lr, samples)

    def _remove_marks(self, gradient: Vector) -> list[int]:
        """Return the indices of the unused tensors, and remove `USED_MARK`, whose sign an optimiser might follow."""
        unused = []
        for index in np.flatnonzero(np.abs(gradient[self._starts]) < 1e6 * USED_MARK):
            part = gradient[self._starts[index] :][: self._sizes[index]]
            if not part.any():
                unused.append(int(index))
            part[:1] = 0
        return unused

    def step(
        self, state: State, model: torch.Tensor, gradients: list[torch.Tensor | None], lr: float, samples: int
    ) -> Optimisers:
        """Update a flat tensor in place, given the gradient of each parameter, and return the new state."""
        self._net.load_parameters(model)
        optimisers = self._open(state)
        groups = list_groups(optimisers.items)
        self.schedule.apply(groups, samples // self._step_size, lr)
        rates = [group["lr"] for group in groups]
        for parameter, gradient in zip(self._net.parameters.values(), gradients, strict=True):
            parameter.grad = gradient
        seeding = seed_global_rngs(_derive_seed(gradients)) if self._workload.traits.is_random else nullcontext()
        with seeding, attribute_errors(self._workload, "the optimiser's step"):
            for optimiser in optimisers.items:
                is_widened = self._widens_products and isinstance(optimiser, torch.optim.Muon)
                with Float32Products() if is_widened else nullcontext():
                    optimiser.step()
        if rates != [group["lr"] for group in groups]:
            problem = 'the optimiser changes its groups\' "lr", which the testbed overwrites before each step'
            raise OptimiserError(f'{problem}; keep its own factor under another key, and multiply "lr" by it')
        self._net.store_parameters(model)
        return optimisers

    def _open(self, state: State) -> Optimisers:
        """Return the optimisers of a state. New ones see the loaded model, as they would in a plain loop."""
        if isinstance(state, Optimisers):
            return state
        assert isinstance(state, np.ndarray)
        if len(state):
            return Optimisers(self._packer.unpack(state), self._packer)
        with seed_global_rngs(0), redirect_stdout(io.StringIO()):  # the constructor has shown any output
            return Optimisers(configure(self._workload, self._net.module).optimisers, self._packer)


def _derive_seed(gradients: list[torch.Tensor | None]) -> int:
    """Return a seed that differs between steps and workers, but not between replicas."""
    sums = [float(gradient.sum()) for gradient in gradients if gradient is not None]
    return zlib.crc32(np.array(sums).tobytes())
