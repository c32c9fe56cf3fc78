"""The wire format: a fixed header, a tag, JSON metadata if there is any, and the raw vector.

    magic 4 | tag length 2 | meta length 2 | version 8 | sent 8 | payload length 8 | padding length 8
    | tag | meta | gap | payload | padding

All little-endian. The gap of 0 to 15 zero bytes aligns the payload to 16 bytes, so that a frame that was received in
one piece need not be copied. Padding makes a small model as large as the one that it stands in for; its content is
ignored. The sender is known from the connection, which opens with a frame of its own. Vectors travel as float32, never
pickled.
"""

from __future__ import annotations

import json
import struct
from dataclasses import dataclass
from functools import cached_property
from typing import Any, NamedTuple

import numpy as np

from testbed.api import Vector

HEADER = struct.Struct("<4sHHqdqq")
MAGIC = b"wan2"
ALIGNMENT = 16
LARGEST_HEAD = 32_768
"""maximum bytes of tag and meta together."""
HELLO = "\0hello"
"""Tag of a connection's first frame: the sender's name, and the connection's number among those for vectors, or 0."""
_AS_JSON = json.JSONEncoder(separators=(",", ":")).encode
SHORT = "\0short"
"""Tag of the announcement that frame number `version` is short, on the connection for vectors that `meta` numbers."""


class BadFrame(Exception):
    """The bytes are not a valid frame."""


@dataclass
class Frame:
    """An outgoing message."""

    head: bytes
    """Everything before the vector's own bytes."""
    vector: Vector | None
    padding: int
    """Negative only on the simulated network, which can charge fewer bytes than the vector has."""
    has_meta: bool = True
    """Whether it carries metadata, which each receiver may change."""
    receivers: int = 1
    """how many have yet to read it with `received`."""

    @property
    def size(self) -> int:
        """Total number of bytes."""
        return len(self.head) + (0 if self.vector is None else self.vector.nbytes) + self.padding

    def received(self) -> tuple[Head, Vector]:
        """Return what the receiver would read, for where nothing is really sent.

        Each gets a vector of its own, which for the last is the frame's.
        """
        head = self._read() if self.has_meta else self._shared
        self.receivers -= 1
        if self.vector is None:
            return head, np.empty(0, np.float32)
        return head, self.vector.copy() if self.receivers else self.vector

    def _read(self) -> Head:
        unpacked = unpack(memoryview(self.head))
        assert unpacked is not None
        return unpacked[0] if self.padding >= 0 else unpacked[0]._replace(padding=self.padding, size=self.size)

    @cached_property
    def _shared(self) -> Head:
        """The head for all receivers: without metadata there is nothing that one of them could change."""
        return self._read()


class Head(NamedTuple):
    """A frame's header, tag and meta."""

    tag: str
    version: int
    sent: float
    """when it was sent by the sender's clock, seconds since training began."""
    meta: dict[str, Any]
    payload: int
    """bytes of the vector that follows."""
    padding: int
    """bytes after it that are ignored."""
    size: int
    """bytes of the whole frame."""


def pack(
    tag: str, version: int, sent: float, meta: dict[str, Any] | None = None, vector: Vector | None = None,
    padding: int = 0,
) -> Frame:  # fmt: skip
    """Build a frame, which refers to the vector and does not copy it.

    ValueError for a vector that is not flat little-endian float32, and if tag and meta are too long.
    """
    if vector is not None and (vector.dtype != np.dtype("<f4") or vector.ndim != 1):
        raise ValueError(f"a message carries a flat float32 vector, not {vector.dtype} with {vector.ndim} dimensions")
    name = tag.encode()
    extra = _AS_JSON(meta).encode() if meta else b""
    if len(name) + len(extra) > LARGEST_HEAD:
        raise ValueError(
            f"tag and meta take {len(name) + len(extra)} bytes, at most {LARGEST_HEAD} fit; send a vector instead"
        )
    size = 0 if vector is None else vector.nbytes
    head = HEADER.pack(MAGIC, len(name), len(extra), version, sent, size, max(padding, 0)) + name + extra
    return Frame(head.ljust(_aligned(len(head)), b"\0"), vector, padding, bool(extra))


def with_body(frame: Frame, vector: Vector, padding: int) -> Frame:
    """Return a frame with the same tag, version, time and metadata, but another vector and padding."""
    *same, _, _ = HEADER.unpack_from(frame.head)
    return Frame(
        HEADER.pack(*same, vector.nbytes, padding) + frame.head[HEADER.size :], vector, padding, frame.has_meta
    )


def _aligned(length: int) -> int:
    return -(-length // ALIGNMENT) * ALIGNMENT


def unpack(buffer: memoryview) -> tuple[Head, int] | None:
    """Return the head at the start of `buffer` and its length, or None if more bytes are needed.

    BadFrame if the bytes cannot be a frame.
    """
    if len(buffer) < HEADER.size:
        return None
    magic, tag, meta, version, sent, payload, padding = HEADER.unpack_from(buffer)
    if magic != MAGIC or min(payload, padding) < 0 or payload % 4 or tag + meta > LARGEST_HEAD:
        raise BadFrame(f"not a frame: {bytes(buffer[: HEADER.size]).hex()}")
    end = HEADER.size + tag + meta
    length = _aligned(end)
    if len(buffer) < length:
        return None
    name = bytes(buffer[HEADER.size : HEADER.size + tag]).decode()
    extra = bytes(buffer[HEADER.size + tag : end])
    size = length + payload + padding
    return Head(name, version, sent, json.loads(extra) if extra else {}, payload, padding, size), length
