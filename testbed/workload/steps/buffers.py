"""Handling of a module's buffers, which are not part of the flat parameter vector.

BatchNorm running statistics have no gradient and would be invalid for an averaged model. They are recomputed from
training samples before each evaluation, as in stochastic weight averaging (Izmailov et al. 2018, arXiv:1803.05407) and
as recommended by Wu and Johnson (2021, arXiv:2105.07576). Frozen layers keep their statistics.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from operator import attrgetter

import torch
from torch import nn
from torch.nn.modules.batchnorm import _BatchNorm

from testbed.workload.steps.spectral_norm import SpectralNorms


class Buffers:
    """Training mode and buffers of a module that is shared by all workers."""

    def __init__(self, net: nn.Module) -> None:
        """Put the module in training mode, except for its frozen BatchNorm layers.

        A layer is frozen if its parameters are, if it is in evaluation mode within a module that is not, or if
        `train()` leaves it in evaluation mode.
        """
        self._net = net
        norms = [module for module in net.modules() if isinstance(module, _BatchNorm) and module.track_running_stats]
        frozen = [norm for norm in norms if (net.training and not norm.training) or _has_frozen_parameters(norm)]
        net.train()
        self.frozen_norms = [norm for norm in norms if norm in frozen or not norm.training]
        self.norms = [norm for norm in norms if norm not in self.frozen_norms]
        """Layers whose statistics are recomputed."""
        self.spectral_norms = SpectralNorms(net)
        self.stateful = {name: net.get_buffer(name).clone() for name in self.spectral_norms.buffer_names}
        """Initial values of the other buffers that change in a training step."""
        self.train()

    def train(self) -> None:
        """Switch to training mode."""
        self._net.train()
        for norm in self.frozen_norms:
            norm.eval()

    @contextmanager
    def evaluation_mode(self) -> Iterator[None]:
        """Switch to evaluation mode and disable gradients for the duration of a block."""
        self._net.eval()
        try:
            with torch.no_grad():
                yield
        finally:
            self.train()

    @contextmanager
    def track_changes(self) -> Iterator[None]:
        """Find the persistent buffers that a block modifies, and restore them."""
        persistent, statistics = self._net.state_dict().keys(), self._list_norm_buffers()
        before = {
            name: (buffer._version, buffer.clone())
            for name, buffer in self._net.named_buffers()
            if name in persistent and not isinstance(buffer, nn.UninitializedBuffer)
        }
        yield
        for name, (version, value) in before.items():
            buffer = self._net.get_buffer(name)
            if buffer.shape == value.shape and (buffer._version != version or not torch.equal(buffer, value)):
                if not any(buffer is other for other in statistics):
                    self.stateful[name] = value
                buffer.detach().copy_(value)

    def reset(self) -> None:
        """Restore the stateful buffers, so that a step does not depend on the jobs that its process ran earlier."""
        for name, value in self.stateful.items():
            attrgetter(name)(self._net).detach().copy_(value)
        self.spectral_norms.update()

    def get_statistics(self) -> list[torch.Tensor]:
        """Return a copy of the running statistics of the layers that are not frozen."""
        return [buffer.clone() for buffer in self._list_norm_buffers() if buffer.is_floating_point()]

    def set_statistics(self, values: Sequence[torch.Tensor]) -> None:
        """Invert `get_statistics`."""
        buffers = [buffer for buffer in self._list_norm_buffers() if buffer.is_floating_point()]
        for buffer, value in zip(buffers, values, strict=True):
            buffer.copy_(value)

    def recompute_statistics(self, run_batches: Callable[[], object]) -> list[torch.Tensor]:
        """Return the running statistics of the batches that `run_batches` passes through the module."""
        with self.evaluation_mode(), ExitStack() as stack:
            for norm in self.norms:
                # Without a momentum, every training step would wait for a GPU to read the layer's count of batches.
                # On the CPU that read is free, and a model that uses its statistics in training keeps its numbers.
                if next(norm.buffers()).device.type != "cpu":
                    stack.callback(setattr, norm, "momentum", norm.momentum)
                norm.reset_running_stats()
                norm.momentum = None  # cumulative average
                norm.train()
            run_batches()
        return self.get_statistics()

    def _list_norm_buffers(self) -> list[torch.Tensor]:
        return [buffer for norm in self.norms for buffer in norm.buffers()]


def _has_frozen_parameters(norm: _BatchNorm) -> bool:
    return norm.affine and not any(parameter.requires_grad for parameter in norm.parameters())
