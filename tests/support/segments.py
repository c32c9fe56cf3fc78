"""Message payloads aligned to TCP segments."""

import numpy as np

HEADER_SIZE = 48
"""Size of a message header with a short tag: 32 bytes plus the tag, padded to a multiple of 16."""


def make_segments(count: int) -> np.ndarray:
    """Return a vector whose message, including the header, fills exactly `count` segments."""
    return np.ones((1448 * count - HEADER_SIZE) // 4, np.float32)
