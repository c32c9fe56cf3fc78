"""The model whose messages a run emulates, which may be larger than the model that it trains."""

from __future__ import annotations

import math
from collections.abc import Sequence

from testbed.api import Tensor
from testbed.spec.run import Workload


class Payload:
    """Converts sizes from the trained model to the payload model.

    Attributes:
        has_shapes: Whether the workload names a payload model. Otherwise all messages grow by the same factor.
        tensors: The layout of the named payload model, or else of the trained model.
        model_bytes: The size of the whole payload model, before `scale` is applied.
    """

    def __init__(self, workload: Workload, trained: Sequence[Tensor], parameters: int) -> None:
        self._workload, self._parameters = workload, parameters
        self.has_shapes = bool(workload.payload_shapes)
        self.tensors = _lay_out(workload.payload_shapes or ()) or trained
        self.model_bytes = workload.payload or 4 * parameters
        self._intended = self._excess = 0
        self._reported = 0.0

    def scale_length(self, length: int) -> int:
        """Return the length of the payload vector that corresponds to `length` entries of the trained model."""
        return round(length * self.model_bytes / 4 / self._parameters)

    def compute_padding(self, size: int, payload_bytes: int | None) -> int:
        """Return the bytes to add to a vector of `size` bytes; negative if it exceeds the scaled `payload_bytes`."""
        if payload_bytes is not None and payload_bytes < 0:
            raise ValueError(f"payload_bytes must be 0 or more, not {payload_bytes}")
        if payload_bytes is None or not self.has_shapes:
            return self._workload.padding(size, 4 * self._parameters)
        return round(payload_bytes * self._workload.scale) - size

    def track_excess(self, size: int, padding: int) -> float | None:
        """Account for a vector that is sent whole even if its padding is negative.

        Returns:
            The fraction by which all vectors so far exceed their intended size, or None if it has hardly changed since
            it was last returned.
        """
        self._intended += size + padding
        self._excess += max(0, -padding)
        excess = self._excess / max(1, self._intended)
        if math.isclose(1 + excess, 1 + self._reported, rel_tol=0.01):
            return None
        self._reported = excess
        return excess


def _lay_out(shapes: Sequence[tuple[int, ...]]) -> list[Tensor]:
    tensors, start = [], 0
    for index, shape in enumerate(shapes):
        tensors.append(Tensor(f"payload.{index}", shape, start, start + math.prod(shape)))
        start = tensors[-1].stop
    return tensors
