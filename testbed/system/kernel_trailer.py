"""The trailer of a guest kernel's executable, which survives copying.

A kernel with `iomem.patch` can share more than 2 GiB with the host, and otherwise gives the same runs as its *base*:
the same build without that patch. Its trailer holds the SHA-256 of the base, so that the runs of both are pooled.
"""

import os
from pathlib import Path

_PREFIX = b"\nwan-testbed base sha256 "
_SIZE = len(_PREFIX) + 64


def append_base_digest(kernel: Path, digest: str) -> None:
    """Add the trailer to an executable."""
    with kernel.open("ab") as file:
        file.write(_PREFIX + digest.encode())


def read_base_digest(kernel: Path) -> str:
    """Return the SHA-256 of a kernel's base, or an empty string if the kernel was built without `iomem.patch`."""
    with kernel.open("rb") as file:
        size = file.seek(0, os.SEEK_END)
        file.seek(max(0, size - _SIZE))
        trailer = file.read()
    if not trailer.startswith(_PREFIX):
        return ""
    return trailer.removeprefix(_PREFIX).decode()
