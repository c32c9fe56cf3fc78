"""The singular vectors of spectral normalisation (Miyato et al. 2018, arXiv:1802.05957).

PyTorch refines them by one power iteration per step. They are buffers, which are not sent, so they are instead computed
from the current weights before each step and evaluation.
"""

from collections.abc import Callable
from functools import partial

import torch
from torch import nn
from torch.nn.utils.parametrize import ParametrizationList
from torch.nn.utils.spectral_norm import SpectralNorm

NUM_ITERATIONS = 15
"""Number of power iterations, with which `parametrizations.spectral_norm` also starts."""


class SpectralNorms:
    """The spectral norms of a module, in both of PyTorch's implementations."""

    def __init__(self, net: nn.Module) -> None:
        self._iterations: list[Callable[[], object]] = []
        vectors = []
        for layer in net.modules():
            # Hooks have no public list. Without it, the model is refused for its changing buffers.
            for hook in getattr(layer, "_forward_pre_hooks", {}).values():
                if isinstance(hook, SpectralNorm):
                    self._iterations.append(partial(hook.compute_weight, layer, do_power_iteration=True))
                    vectors += [layer.get_buffer(f"{hook.name}_{side}") for side in "uv"]
            if isinstance(layer, ParametrizationList) and any(hasattr(item, "n_power_iterations") for item in layer):
                self._iterations.append(partial(_call_in_training_mode, layer))
                vectors += layer.buffers()
        ids = set(map(id, vectors))
        self.buffer_names = [name for name, buffer in net.named_buffers() if id(buffer) in ids]

    def update(self) -> None:
        """Bring the vectors up to date with the weights."""
        for iterate in self._iterations:
            with torch.no_grad():
                for _ in range(NUM_ITERATIONS):
                    iterate()


def _call_in_training_mode(layer: nn.Module) -> None:
    mode = layer.training
    layer.train()()
    layer.train(mode)
