"""Frames for in-process delivery, which have the size of real frames but are not serialised and parsed."""

from functools import lru_cache
from typing import Any

import numpy as np

from testbed.api import Vector
from testbed.node.wire.wire_format import Frame, FrameHeader, pack

_FLOAT32 = np.dtype("<f4")
_EXACT_TYPES = frozenset({int, str, bool, type(None)})
"""Types that JSON preserves, and whose equal values have equal encodings."""
_MAX_VERSION = 2**63


class LocalFrame(Frame):
    """A frame whose `header` has the right length, but whose fields are kept in `decoded`."""

    size = 0  # a plain attribute instead of the property

    def __init__(self, header: bytes, vector: Vector | None, decoded: FrameHeader) -> None:
        self.header, self.vector, self.decoded = header, vector, decoded
        self.padding, self.size = decoded.padding, decoded.size

    def consume(self) -> tuple[FrameHeader, Vector]:
        header, vector = self.decoded, self.vector
        self.num_receivers -= 1
        if self.num_receivers and header.meta:
            header = header._replace(meta=header.meta.copy())
        if vector is None:
            return header, np.empty(0, np.float32)
        return header, vector.copy() if self.num_receivers else vector


@lru_cache(maxsize=4096, typed=True)
def _encode_header(tag: str, *items: Any) -> bytes:
    """Encode a header. `items` holds the keys of the metadata, followed by its values."""
    return pack(tag, 0, 0.0, dict(zip(items, items[len(items) // 2 :], strict=False))).header


def pack_local(
    tag: str, version: int, send_time: float, meta: dict[str, Any] | None, vector: Vector | None, padding: int
) -> Frame:
    """Return a frame that its receivers cannot tell from the result of `pack`, to which unusual arguments are left."""
    if (
        type(version) is not int
        or not -_MAX_VERSION <= version < _MAX_VERSION
        or (vector is not None and (vector.dtype is not _FLOAT32 or vector.ndim != 1))
        or (meta and not all(type(key) is str and type(value) in _EXACT_TYPES for key, value in meta.items()))
    ):
        return pack(tag, version, send_time, meta, vector, padding)
    meta = dict(meta) if meta else {}
    header, payload = _encode_header(tag, *meta, *meta.values()), 0 if vector is None else vector.nbytes
    fields = tag, version, send_time, meta, payload, padding, len(header) + payload + padding
    return LocalFrame(header, vector, tuple.__new__(FrameHeader, fields))
