"""Wire format: a fixed header, a tag, optional JSON metadata and the raw vector.

    magic 4 | tag length 2 | meta length 2 | version 8 | send time 8 | payload length 8 | padding length 8
    | tag | meta | gap | payload | padding

All fields are little-endian. A gap of 0 to 15 zero bytes aligns the payload to 16 bytes, so a frame received in a
single read need not be copied. Padding emulates the message size of a larger model and is discarded on receipt. The
HELLO frame at the start of each connection identifies the sender. Vectors are sent as raw float32, never pickled.
"""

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
MAX_META_BYTES = 32_768
"""Maximum combined size of the tag and metadata, in bytes."""
HELLO = "\0hello"
"""Tag of the first frame on a connection. Its metadata holds the sender's name and the connection ID."""
_encode_json = json.JSONEncoder(separators=(",", ":")).encode
SHORT = "\0short"
"""Tag announcing that frame number `version` on connection `meta["bulk"]` is shorter than predicted."""


class FrameError(Exception):
    """Raised when received bytes do not form a valid frame."""


@dataclass
class Frame:
    """An outgoing message."""

    header: bytes
    """Encoded header, tag, metadata and alignment gap."""
    vector: Vector | None
    padding: int
    """Padding in bytes. May be negative in simulation, which can charge less than the actual vector size."""
    has_meta: bool = True
    """Whether the frame has metadata, which is mutable and cannot be shared between receivers."""
    num_receivers: int = 1
    """Number of receivers that have not yet called `consume`."""

    @property
    def size(self) -> int:
        """Total number of bytes."""
        return len(self.header) + (0 if self.vector is None else self.vector.nbytes) + self.padding

    def consume(self) -> tuple[FrameHeader, Vector]:
        """Decode the frame for in-process delivery.

        The last receiver takes ownership of the vector; the others get copies.
        """
        header = self._decode() if self.has_meta else self._shared_header
        self.num_receivers -= 1
        if self.vector is None:
            return header, np.empty(0, np.float32)
        return header, self.vector.copy() if self.num_receivers else self.vector

    def _decode(self) -> FrameHeader:
        unpacked = unpack(memoryview(self.header))
        assert unpacked is not None
        return unpacked[0] if self.padding >= 0 else unpacked[0]._replace(padding=self.padding, size=self.size)

    @cached_property
    def _shared_header(self) -> FrameHeader:
        """Decoded header, shared by all receivers of a frame without metadata."""
        return self._decode()


class FrameHeader(NamedTuple):
    """Decoded header, tag and metadata of a frame."""

    tag: str
    version: int
    send_time: float
    """Send time on the sender's clock, in seconds since the start of training."""
    meta: dict[str, Any]
    payload: int
    """Vector size in bytes."""
    padding: int
    """Padding size in bytes."""
    size: int
    """Total frame size in bytes."""


def pack(
    tag: str, version: int, send_time: float, meta: dict[str, Any] | None = None, vector: Vector | None = None,
    padding: int = 0,
) -> Frame:  # fmt: skip
    """Build a frame without copying the vector.

    Raises:
        ValueError: If the vector is not flat little-endian float32, or the tag and metadata are too large.
    """
    if vector is not None and (vector.dtype != np.dtype("<f4") or vector.ndim != 1):
        raise ValueError(f"expected a flat float32 vector, got {vector.dtype} with {vector.ndim} dimensions")
    raw_tag = tag.encode()
    raw_meta = _encode_json(meta).encode() if meta else b""
    if (length := len(raw_tag) + len(raw_meta)) > MAX_META_BYTES:
        raise ValueError(f"tag and meta are too large ({length} > {MAX_META_BYTES} bytes); send a vector instead")
    size = 0 if vector is None else vector.nbytes
    header = (
        HEADER.pack(MAGIC, len(raw_tag), len(raw_meta), version, send_time, size, max(padding, 0)) + raw_tag + raw_meta
    )
    return Frame(header.ljust(_align(len(header)), b"\0"), vector, padding, bool(raw_meta))


def replace_body(frame: Frame, vector: Vector, padding: int) -> Frame:
    """Return a copy of the frame with its vector and padding replaced."""
    *fields, _, _ = HEADER.unpack_from(frame.header)
    header = HEADER.pack(*fields, vector.nbytes, padding) + frame.header[HEADER.size :]
    return Frame(header, vector, padding, frame.has_meta)


def _align(length: int) -> int:
    return -(-length // ALIGNMENT) * ALIGNMENT


def unpack(buffer: memoryview) -> tuple[FrameHeader, int] | None:
    """Decode the header at the start of `buffer`.

    Returns:
        The header and its encoded length, or None if it is incomplete.

    Raises:
        FrameError: If the header is invalid.
    """
    if len(buffer) < HEADER.size:
        return None
    magic, tag_len, meta_len, version, send_time, payload, padding = HEADER.unpack_from(buffer)
    if magic != MAGIC or min(payload, padding) < 0 or payload % 4 or tag_len + meta_len > MAX_META_BYTES:
        raise FrameError(f"invalid frame header: {bytes(buffer[: HEADER.size]).hex()}")
    end = HEADER.size + tag_len + meta_len
    length = _align(end)
    if len(buffer) < length:
        return None
    tag = bytes(buffer[HEADER.size : HEADER.size + tag_len]).decode()
    raw_meta = bytes(buffer[HEADER.size + tag_len : end])
    size = length + payload + padding
    return FrameHeader(
        tag, version, send_time, json.loads(raw_meta) if raw_meta else {}, payload, padding, size
    ), length
