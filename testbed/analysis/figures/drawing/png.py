"""Encoding of figures as PNG.

Pillow tries several filters on every row. Plots have flat colours, so unfiltered rows compress as well in less time.
"""

from __future__ import annotations

import struct
import zlib
from io import BytesIO

import numpy as np
from matplotlib.figure import Figure
from matplotlib.image import imread
from PIL import TiffImagePlugin  # noqa: F401  # otherwise, Pillow imports all its formats to find this one

_SIGNATURE = b"\x89PNG\r\n\x1a\n"
_BIT_DEPTH = 8
_RGBA = 6
_PER_METRE = 1
_METRES_PER_INCH = 0.0254
_COMPRESSION_LEVEL = 3


def render_png(figure: Figure, dpi: int) -> bytes:
    """Draw a figure, and return a PNG file whose only metadata is the resolution."""
    uncompressed = BytesIO()
    figure.savefig(uncompressed, format="tiff", dpi=dpi)
    uncompressed.seek(0)
    pixels = imread(uncompressed, format="tiff")
    height, width, _ = pixels.shape
    rows = np.pad(pixels.reshape(height, -1), ((0, 0), (1, 0)))  # each row starts with its filter, 0 for none
    resolution = round(dpi / _METRES_PER_INCH)
    chunks = {
        b"IHDR": struct.pack(">IIBB3x", width, height, _BIT_DEPTH, _RGBA),
        b"pHYs": struct.pack(">IIB", resolution, resolution, _PER_METRE),
        b"IDAT": zlib.compress(rows.data, _COMPRESSION_LEVEL),
        b"IEND": b"",
    }
    parts = [_SIGNATURE]
    for kind, data in chunks.items():
        parts += [struct.pack(">I", len(data)), kind, data, struct.pack(">I", zlib.crc32(kind + data))]
    return b"".join(parts)
