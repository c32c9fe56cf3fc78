"""Buffers for bytes whose content is irrelevant, such as the padding of a message.

The guest kernel recognises a mapping that has never been written, and sends from it without allocating or copying the
data. Other kernels copy the zeros. Receivers discard them with MSG_TRUNC, which tcp(7) describes.
"""

import mmap

ZEROS = memoryview(mmap.mmap(-1, 16 << 20, flags=mmap.MAP_PRIVATE, prot=mmap.PROT_READ))
"""Zeros to send."""


def make_padding(size: int) -> list[memoryview]:
    """Return `size` zero bytes as views of `ZEROS`."""
    num_blocks, remainder = divmod(size, len(ZEROS))
    blocks = [ZEROS] * num_blocks
    if remainder:
        blocks.append(ZEROS[:remainder])
    return blocks
