"""Values passed between an algorithm and its node."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, TypeAlias

import numpy as np
import numpy.typing as npt

Vector: TypeAlias = npt.NDArray[np.float32]


@dataclass(frozen=True)
class Message:
    """A message from one node to another."""

    sender: str
    tag: str
    version: int
    """Whatever the algorithm counts: a round, a model version, a step."""
    vector: Vector
    """Empty if the sender sent none."""
    meta: dict[str, Any]
    """A few JSON values sent along with the vector."""


@dataclass(frozen=True)
class Gradient:
    """The mean gradient of one mini-batch, and the mean loss before the step."""

    vector: Vector
    loss: float


@dataclass(frozen=True)
class Tensor:
    """Position of one tensor of the model in the flat vector: `vector[start:stop].reshape(shape)`."""

    name: str
    shape: tuple[int, ...]
    start: int
    stop: int
