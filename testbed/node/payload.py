"""Message sizes of the payload model, which may be larger than the trained model."""

import math
from collections.abc import Sequence

from testbed.api import Tensor
from testbed.spec.model_size import BYTES_PER_VALUE, list_assumed_shapes
from testbed.spec.run import Workload


class Payload:
    """Size conversion from the trained model to the payload model.

    Attributes:
        has_shapes: Whether the workload names a payload model or counts its parameters. Otherwise all messages grow
            by the same factor.
        itemsize: Bytes per uncompressed value.
        tensors: Payload model layout. Defaults to the trained model's layout.
        model_bytes: Total payload model size, before `scale` is applied.
    """

    def __init__(self, workload: Workload, tensors: Sequence[Tensor], num_params: int) -> None:
        self._workload, self._num_params = workload, num_params
        shapes = list_assumed_shapes(workload.parameters) if workload.parameters else workload.payload_shapes
        self.has_shapes = bool(shapes)
        self.itemsize = BYTES_PER_VALUE[workload.precision or "fp32"]
        self.tensors = _build_layout(shapes or ()) or tensors
        self.model_bytes = workload.payload or 4 * num_params
        self._intended_bytes = self._excess_bytes = 0
        self._reported_excess = 0.0

    def scale_length(self, length: int) -> int:
        """Return the length of the payload vector that corresponds to `length` entries of the trained model."""
        return round(length * self.model_bytes / self.itemsize / self._num_params)

    def compute_padding(self, size: int, payload_bytes: int | None) -> int:
        """Return the bytes to add to a vector of `size` bytes; negative if it exceeds the scaled `payload_bytes`."""
        if payload_bytes is not None and payload_bytes < 0:
            raise ValueError(f"payload_bytes must be non-negative, got {payload_bytes}")
        if payload_bytes is None or not self.has_shapes:
            return self._workload.get_padding(size, 4 * self._num_params)
        return round(payload_bytes * self._workload.scale) - size

    def track_excess(self, size: int, padding: int) -> float | None:
        """Account for a vector that is sent in full even if its padding is negative.

        Returns:
            The cumulative excess as a fraction of the intended size, or None if the ratio of sent to intended bytes has
                changed by at most 1% since the last report.
        """
        self._intended_bytes += size + padding
        self._excess_bytes += max(0, -padding)
        excess = self._excess_bytes / max(1, self._intended_bytes)
        if math.isclose(1 + excess, 1 + self._reported_excess, rel_tol=0.01):
            return None
        self._reported_excess = excess
        return excess


def _build_layout(shapes: Sequence[tuple[int, ...]]) -> list[Tensor]:
    tensors, start = [], 0
    for index, shape in enumerate(shapes):
        tensors.append(Tensor(f"payload.{index}", shape, start, start + math.prod(shape)))
        start = tensors[-1].stop
    return tensors
