"""Tensors as the vector of a ring that sums them. Each keeps its size and is added in its own type."""

from collections import defaultdict
from typing import Any

import numpy as np
import torch

from testbed.api import Vector
from testbed.api.tensors import map_tensors, view_bytes

type Segment = tuple[int, int, torch.dtype]
"""The start and the stop in the vector of all tensors of one type."""


class TypedVector:
    """A vector that holds the bytes of other types than float32, and adds them as such."""

    __array_ufunc__ = None  # so that NumPy leaves `vector + self` to `__radd__`

    def __init__(self, vector: Vector, segments: list[Segment]) -> None:
        self.vector, self._segments = vector, segments

    def __len__(self) -> int:
        return len(self.vector)

    def __getitem__(self, part: slice) -> TypedVector:
        segments = [(max(0, start - part.start), stop - part.start, dtype) for start, stop, dtype in self._segments]
        vector = self.vector[part]
        return TypedVector(vector, [item for item in segments if item[0] < min(item[1], len(vector))])

    def __radd__(self, other: Vector) -> Vector:
        total = other.copy()
        for start, stop, dtype in self._segments:
            own = torch.from_numpy(self.vector[start:stop]).view(dtype)
            torch.from_numpy(total[start:stop]).view(dtype).add_(own)
        return total


class FlatTensors:
    """A copy of some tensors in one vector, sorted by type."""

    def __init__(self, tensors: Any) -> None:
        by_type: dict[torch.dtype, list[torch.Tensor]] = defaultdict(list)

        def add(value: Any) -> None:
            tensor = _to_tensor(value)
            by_type[tensor.dtype].append(tensor)

        self._structure = map_tensors(torch.Tensor.detach, tensors)
        map_tensors(add, _sort_keys(self._structure), numbers=True)
        self.is_float32 = by_type.keys() <= {torch.float32}
        self.unit = max([1, *(dtype.itemsize // 4 for dtype in by_type)])
        """Number of the vector's values that must stay together, since they hold one number."""
        self._segments: list[Segment] = []
        parts = [np.empty(0, np.uint8)]
        size = 0
        for dtype, members in by_type.items():
            start = size
            parts += map(view_bytes, members)
            size += sum(member.nbytes for member in members)
            parts.append(np.zeros(-size % (4 * self.unit), np.uint8))
            size += len(parts[-1])
            self._segments.append((start // 4, size // 4, dtype))
        self.vector: Vector = np.concatenate(parts).view(np.float32)

    @property
    def addend(self) -> Any:
        """The vector in the form that is added to those of other members."""
        return self.vector if self.is_float32 else TypedVector(self.vector, self._segments)

    def restore(self, vector: Vector) -> Any:
        """Return the tensors with the values of another such vector."""
        data = vector.view(np.uint8)
        positions = {dtype: 4 * start for start, _, dtype in self._segments}

        def read(value: Any) -> Any:
            like = _to_tensor(value)
            tensor = torch.empty(like.shape, dtype=like.dtype)
            view_bytes(tensor)[:] = data[positions[like.dtype] :][: tensor.nbytes]
            positions[like.dtype] += tensor.nbytes
            if like is value:
                return tensor.to(like.device)
            return int(tensor) if isinstance(value, int) and float(tensor).is_integer() else float(tensor)

        values = map_tensors(read, _sort_keys(self._structure), numbers=True)
        return map_tensors(lambda _, value: value, self._structure, values, numbers=True)


def _to_tensor(value: torch.Tensor | float) -> torch.Tensor:
    return value if isinstance(value, torch.Tensor) else torch.tensor(value, dtype=torch.float64)


def _sort_keys(item: Any) -> Any:
    """Return a structure in an order that does not depend on how each member has filled its dicts."""
    if isinstance(item, dict):
        return {key: _sort_keys(item[key]) for key in sorted(item, key=repr)}
    return list(map(_sort_keys, item)) if isinstance(item, list | tuple) else item
