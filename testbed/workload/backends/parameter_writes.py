"""Detection of models that modify their own parameters in a step, as weight clipping and `max_norm` do."""

from __future__ import annotations

import zlib
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import torch
from torch import nn


@contextmanager
def watch_parameters(net: nn.Module, on_write: Callable[[], None]) -> Iterator[None]:
    """Call `on_write` if a block may have written to a trainable parameter, even if no value has changed.

    A write through `data` leaves no trace, so any use of that attribute counts. A `TorchFunctionMode` would see it too,
    but TorchScript cannot compile under one.
    """
    trainable = [parameter for parameter in net.parameters() if parameter.requires_grad]
    if any(map(nn.parameter.is_lazy, trainable)):
        on_write()
        yield
        return
    descriptor: Any = torch.Tensor.data

    def get_data(parameter: nn.Parameter) -> Any:
        on_write()
        return descriptor.__get__(parameter)

    def set_data(parameter: nn.Parameter, value: torch.Tensor) -> None:
        on_write()
        descriptor.__set__(parameter, value)

    def describe() -> list[tuple[int, int]]:
        return [(parameter._version, zlib.crc32(parameter.detach().numpy().tobytes())) for parameter in trainable]

    before = describe()
    nn.Parameter.data = property(get_data, set_data)  # type: ignore[assignment]
    try:
        yield
    finally:
        del nn.Parameter.data
    if describe() != before:
        on_write()
