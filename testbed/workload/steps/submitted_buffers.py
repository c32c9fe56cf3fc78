"""The buffers of a model that a PyTorch loop has submitted, which are scored as they are.

They follow the parameters in its vector, so that replicas are stored and averaged as usual. Each buffer has its values
as float32, and then a 1 if it was submitted.
"""

from collections.abc import Mapping
from functools import cached_property

import torch
from torch import nn

from testbed.workload.steps.buffers import Buffers


def list_saved_buffers(net: nn.Module) -> dict[str, torch.Tensor]:
    """Return the buffers that are part of a module's `state_dict`, by name."""
    saved = set(map(id, net.state_dict(keep_vars=True).values()))
    return {name: buffer for name, buffer in net.named_buffers() if id(buffer) in saved}


def count_buffer_values(net: nn.Module) -> int:
    """Return the number of values that follow the parameters."""
    return sum(buffer.numel() + 1 for buffer in list_saved_buffers(net).values())


class SubmittedBuffers:
    """Converter of such values, for the module that evaluates them."""

    def __init__(self, net: nn.Module, buffers: Buffers) -> None:
        self._net, self._buffers = net, buffers
        # A layer may update some of its buffers only now and then, so all count if one changes in every step.
        layers = {*buffers.norms, *map(self._get_layer, buffers.stateful)}
        saved = list_saved_buffers(net).items()
        self.trained = {name: buffer.clone() for name, buffer in saved if self._get_layer(name) in layers}
        """The initial values of the buffers that training changes."""
        self._has_submitted = False
        self.has_statistics = False
        """Whether the loaded model has its own BatchNorm statistics."""

    def _get_layer(self, name: str) -> nn.Module:
        return self._net.get_submodule(name.rpartition(".")[0])

    @cached_property
    def initial(self) -> dict[str, torch.Tensor]:
        """The initial values of all buffers."""
        return {name: buffer.clone() for name, buffer in list_saved_buffers(self._net).items()} | self.trained

    def encode(self, state: Mapping[str, torch.Tensor]) -> list[torch.Tensor]:
        """Return the parts of the vector that hold the buffers in a `state_dict`."""
        parts = []
        for name, initial in self.initial.items():
            value = state[name].detach().to(initial.device) if name in state else initial
            parts += [_to_values(value, initial).reshape(-1), torch.tensor([float(name in state)], device=value.device)]
        return parts

    def decode(self, values: torch.Tensor) -> dict[str, torch.Tensor]:
        """Invert `encode`, and return the buffers that were submitted. `values` may be empty."""
        state = {}
        parts = torch.split(values, [initial.numel() + 1 for initial in self.initial.values()]) if len(values) else ()
        for (name, initial), part in zip(self.initial.items(), parts, strict=False):
            if part[-1] > 0.999:  # a mean of ones may be rounded
                value = part[:-1].view(initial.shape).to(initial.device)
                converted = (value if initial.is_floating_point() else value.round()).to(initial.dtype)
                # An unchanged value stays exact, even if float32 cannot hold it.
                state[name] = torch.where(value == _to_values(initial, initial), initial, converted)
        return state

    def load(self, values: torch.Tensor) -> None:
        """Give the module the submitted buffers, and the initial values of the others."""
        if not (len(values) or self._has_submitted):
            return
        submitted = self.decode(values)
        self._has_submitted = bool(submitted)
        buffers = self._buffers
        for name, value in (self.initial | submitted).items():
            self._net.get_buffer(name).detach().copy_(value)
            if name in buffers.stateful:
                buffers.stateful[name] = value
        buffers.has_spectral_vectors = submitted.keys() >= set(buffers.spectral_norms.buffer_names)
        statistics = (name for name in self.trained if self._get_layer(name) in buffers.norms and "running" in name)
        self.has_statistics = submitted.keys() >= set(statistics)


def _to_values(value: torch.Tensor, initial: torch.Tensor) -> torch.Tensor:
    """Convert a buffer to float32. An infinity that it has had from the start, as in a mask, is no divergence."""
    values = value.real.float() if value.is_complex() else value.float()
    return values.masked_fill(values.isinf() & (value == initial), 0)
