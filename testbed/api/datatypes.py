"""Data types passed between an algorithm and its node."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Annotated, Any, Literal

import numpy as np
import numpy.typing as npt

from testbed.api.errors import ComputeError

Vector = npt.NDArray[np.float32]
"""One-dimensional float32 array, such as a flattened model or gradient."""
Content = Any
"""A `Vector`, a PyTorch tensor, or dicts, lists and tuples of tensors and plain values, such as a `state_dict`."""
Average = Vector | Mapping[str, Vector | tuple[Vector, float]]
"""An average of the workers' models, or the models to include in it by worker, each with an optional weight."""
Seconds = Annotated[float, "seconds"]
"""Type of a hyperparameter that experiment files may give as a number of seconds or with a unit, such as `500 ms`."""
MembershipEvent = Literal["lost", "recovered", "restarted"]
"""Change of a peer's status. A `recovered` peer responds again and has kept its state; a `restarted` peer has none."""
Severity = Literal["error", "warning", "note"]
"""Severity of a caveat: a result is wrong or missing, a fact is worth knowing, or a setting applies."""


@dataclass(frozen=True)
class Message:
    """A message from one node to another."""

    sender: str
    """Name of the sending node."""
    tag: str
    """Label by which the receiver selects messages."""
    version: int
    """Algorithm-defined counter, such as a round, model version or step."""
    vector: Vector
    """Payload; empty if the message has none."""
    meta: dict[str, Any]
    """JSON-serialisable metadata."""

    @property
    def tensors(self) -> Any:
        """The PyTorch tensor, or the dicts and lists of tensors, that the sender passed in place of a vector."""
        hint = "read message.vector" if len(self.vector) else "pass them to send after the tag"
        raise ComputeError(f"the message {self.tag!r} from {self.sender} holds no tensors; {hint}")


@dataclass(frozen=True)
class Gradient:
    """Mean gradient (`vector`) and mean loss (`loss`) of a mini-batch."""

    vector: Vector
    loss: float


@dataclass(frozen=True)
class Tensor:
    """Location of a model tensor in the flat vector: `vector[start:stop].reshape(shape)`."""

    name: str
    shape: tuple[int, ...]
    start: int
    stop: int


@dataclass(frozen=True)
class TiedWeight:
    """A trainable tensor that several layers use, such as an embedding that is also the output layer."""

    size: int
    """Size in bytes."""
    layers: tuple[int, ...]
    """Indices of the layers that use it."""


@dataclass(frozen=True)
class Layer:
    """Part of a model between two points at which it can be cut."""

    compute: float
    """Fraction of the step time."""
    parameter_bytes: int
    """Size of the trainable parameters that no earlier layer uses."""
    activation_bytes: int
    """Size of the output per sample, including the inputs that later layers read."""
    input_bytes: int = field(default=0, compare=False)
    """The part of `activation_bytes` that is such an input, for example an attention mask."""
    is_frozen: bool = field(default=False, compare=False)
    """Whether the backward pass ends before this layer, because neither it nor an earlier layer is trained."""
    has_batch_norm: bool = field(default=False, compare=False)
    """Whether the output for one sample depends on the statistics of its batch."""
    tied: tuple[TiedWeight, ...] = field(default=(), compare=False)
    """The parameters of this layer that later layers use too."""
    spans: tuple[tuple[int, int], ...] = field(default=(), compare=False)
    """Start and stop of its parameters in the model's vector. Layers of a payload model get proportional parts."""

    @property
    def gradient_bytes(self) -> int:
        """Size of the output's gradient per sample."""
        if self.is_frozen:
            return 0
        return self.activation_bytes - self.input_bytes
