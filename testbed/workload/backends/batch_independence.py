"""Whether a model can be evaluated in smaller batches without a change in its outputs."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

import numpy as np
import torch
from torch import nn

from testbed.api import Vector

PROBE_SIZE = 32
OUTLIER_GAIN = 16.0
"""Factor for the last sample of a second probe. Images often have equal maxima, which would hide `x / x.max()`."""
FIRST_PART_SIZE = 3
NOISE = 0.02
"""Standard deviation of the change in each parameter. A layer that starts at zero would hide those before it."""
MAGNITUDE_RTOL = 1e-5
SPREAD_RTOL = 1e-3
"""Rounding errors that are allowed, relative to the largest output and to the largest difference between samples."""


def has_convolutions(net: nn.Module) -> bool:
    """Return whether a module has convolutions. Their weights reveal those in functional calls."""
    if any(isinstance(module, nn.Conv1d | nn.ConvTranspose1d) for module in net.modules()):
        return True
    return any(parameter.ndim >= 4 for parameter in net.parameters())


@contextmanager
def preserve_state(net: nn.Module) -> Iterator[None]:
    """Restore attributes and buffers after a block. A model may remember its inputs, as in a running maximum."""
    spaces = [space for module in net.modules() for space in (vars(module), module._buffers) if isinstance(space, dict)]
    saved = [dict(space) for space in spaces]
    tensors = [(value, value.clone()) for space in saved for value in space.values() if type(value) is torch.Tensor]
    try:
        yield
    finally:
        for space, values in zip(spaces, saved, strict=True):
            space.clear()
            space.update(values)
        for tensor, value in tensors:
            if tensor.shape == value.shape and not torch.equal(tensor, value):
                tensor.detach().copy_(value)


def is_batch_independent(initial: Vector, predict: Callable[[Vector, slice], torch.Tensor]) -> bool:
    """Return whether a batch gives the same outputs as its parts. `predict` evaluates a model on a part."""
    model = initial + NOISE * np.random.default_rng(0).standard_normal(len(initial), np.float32)
    try:
        whole = predict(model, slice(None))
        split = torch.cat([predict(model, slice(FIRST_PART_SIZE)), predict(model, slice(FIRST_PART_SIZE, None))])
        error = (whole - split).abs().max()
    except Exception:  # the model may need a certain batch size
        return False
    spread = (whole - whole[0]).abs().max()
    return bool(error < MAGNITUDE_RTOL * whole.abs().max() and error < SPREAD_RTOL * spread)
