"""The modes of a module's layers, and its buffers, which are not part of the flat parameter vector.

BatchNorm running statistics have no gradient and would be invalid for an averaged model. They are recomputed from
training samples before each evaluation, as in stochastic weight averaging (Izmailov et al. 2018, arXiv:1803.05407) and
as recommended by Wu and Johnson (2021, arXiv:2105.07576). A layer in evaluation mode keeps its statistics.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from operator import attrgetter

import torch
from torch import nn
from torch.nn.modules.batchnorm import _BatchNorm, _NormBase

from testbed.workload.steps.spectral_norm import SpectralNorms


class Buffers:
    """Training mode and buffers of a module that is shared by all workers."""

    def __init__(self, net: nn.Module, *, keeps_modes: bool = False) -> None:
        """Put the module in training mode, except for the submodules on which the user has called `eval()`.

        With `keeps_modes`, no submodule changes its mode, as under Lightning's `Trainer`.
        """
        self._net = net
        if not keeps_modes:
            _start_training(net)
        self.keep_modes()
        self.spectral_norms = SpectralNorms(net)
        self.stateful = {name: net.get_buffer(name).clone() for name in self.spectral_norms.buffer_names}
        """Initial values of the other buffers that change in a training step."""
        self.has_spectral_vectors = False
        """Whether the loaded model has brought the vectors of its spectral norms, so that they are not recomputed."""
        self.first_updates: dict[str, torch.Tensor] = {}
        """The values that the first steps gave to those that belong to no spectral norm."""

    def keep_modes(self) -> None:
        """Take the layers' present modes for those of training. A forward pass may have changed them."""
        self._net.training = True  # this flag tells a training step from an evaluation
        self._modes = [(module, module.training) for module in self._net.modules()]
        norms = [module for module, _ in self._modes if isinstance(module, _NormBase) and module.track_running_stats]
        self.frozen_norms = [norm for norm in norms if not norm.training]
        self.norms = [norm for norm in norms if norm.training]
        """Layers whose statistics are recomputed."""

    def train(self) -> None:
        """Switch to training mode."""
        self._net.train()
        for module, is_training in self._modes:
            if module.training != is_training:
                module.training = is_training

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
        persistent = self._net.state_dict().keys()
        before = {
            name: (buffer._version, buffer.clone())
            for name, buffer in self._net.named_buffers()
            if name in persistent and not isinstance(buffer, nn.UninitializedBuffer)
        }
        yield
        others = self.list_other_buffers()
        for name, (version, value) in before.items():
            buffer = self._net.get_buffer(name)
            if buffer.shape == value.shape and (buffer._version != version or not torch.equal(buffer, value)):
                if name in others:
                    self.stateful[name] = value
                    self.first_updates[name] = buffer.detach().clone()
                buffer.detach().copy_(value)

    def list_other_buffers(self) -> dict[str, torch.Tensor]:
        """Return the buffers that are not recomputed, by name."""
        recomputed = set(map(id, self._list_norm_buffers()))
        recomputed |= {id(self._net.get_buffer(name)) for name in self.spectral_norms.buffer_names}
        return {name: buffer for name, buffer in self._net.named_buffers() if id(buffer) not in recomputed}

    def reset(self) -> None:
        """Restore the stateful buffers, so that a step does not depend on the jobs that its process ran earlier."""
        for name, value in self.stateful.items():
            attrgetter(name)(self._net).detach().copy_(value)
        if not self.has_spectral_vectors:
            self.spectral_norms.update()

    def get_statistics(self) -> list[torch.Tensor]:
        """Return a copy of the running statistics of the layers that are not frozen."""
        return [buffer.clone() for _, buffer in self._iter_statistics()]

    def set_statistics(self, values: Sequence[torch.Tensor]) -> None:
        """Invert `get_statistics`."""
        for (_, buffer), value in zip(self._iter_statistics(), values, strict=True):
            buffer.copy_(value)

    def average_statistics(
        self, batches: Iterable[tuple[Callable[[], object], float]], initial: Sequence[torch.Tensor]
    ) -> list[torch.Tensor]:
        """Return the weighted mean of the statistics of some batches.

        Args:
            batches: For each batch, a function that passes it through the module, and its weight.
            initial: The statistics that a layer keeps if no batch reaches it.
        """
        sums = [torch.zeros_like(value, dtype=torch.float64) for value in initial]
        totals = [value.new_zeros(()) for value in sums]
        with self.evaluation_mode(), ExitStack() as stack:
            for norm in self.norms:
                stack.callback(setattr, norm, "momentum", norm.momentum)
                # None averages the calls of a layer that is used several times. InstanceNorm does not count them.
                norm.momentum = None if isinstance(norm, _BatchNorm) else 1.0
                norm.train()
            for run_batch, weight in batches:
                self.set_statistics(initial)
                for norm in self.norms:
                    _get_count(norm).fill_(not isinstance(norm, _BatchNorm))
                run_batch()
                for (norm, buffer), weighted_sum, total in zip(self._iter_statistics(), sums, totals, strict=True):
                    is_used = _get_count(norm) > 0
                    weighted_sum.add_(buffer * is_used, alpha=weight)
                    total.add_(is_used, alpha=weight)
        means = [weighted_sum / total for weighted_sum, total in zip(sums, totals, strict=True)]
        rows = zip(means, totals, initial, strict=True)
        return [torch.where(total > 0, mean.to(value.dtype), value) for mean, total, value in rows]

    def _iter_statistics(self) -> Iterator[tuple[_NormBase, torch.Tensor]]:
        return ((norm, buffer) for norm in self.norms for buffer in norm.buffers() if buffer.is_floating_point())

    def _list_norm_buffers(self) -> list[torch.Tensor]:
        return [buffer for norm in self.norms for buffer in norm.buffers()]


def _get_count(norm: _NormBase) -> torch.Tensor:
    return norm.get_buffer("num_batches_tracked")


def _start_training(net: nn.Module) -> None:
    """Call `train()` on a plain module, but keep the evaluation mode that the user has chosen for any part of it."""
    if not net.training:  # as a pretrained model comes
        net.train()
        return
    for module in net.modules():
        # `from_pretrained` returns a model in evaluation mode. If it is being fine-tuned, the user has not chosen that.
        is_pretrained = hasattr(module, "from_pretrained") and not module.training
        if is_pretrained and any(parameter.requires_grad for parameter in module.parameters()):
            module.train()
    evaluated = [module for module in net.modules() if not module.training]
    net.train()  # an override of it may keep further submodules in evaluation mode
    for module in evaluated:
        module.training = False
