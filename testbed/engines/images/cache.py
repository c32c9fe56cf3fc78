"""Per-user cache of unpacked images.

Each root filesystem is unpacked into a staging directory and atomically renamed to `<cache>/wan-testbed/images/<key>`.
"""

import gzip
import hashlib
import os
import re
import shutil
import tarfile
import zlib
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import IO
lazy from compression import zstd  # some builds of Python lack it

from testbed.engines.images.archive import ImageArchive
from testbed.engines.images.errors import ImageError
from testbed.engines.images.layers import CHUNK_SIZE, Readable, apply_layer
from testbed.paths import get_cache_dir
from testbed.system.locks import lock_file, supports_locks

ProgressCallback = Callable[[float], None]
"""Callback that receives the completed fraction, from 0 to 1."""
GZIP_MAGIC = b"\x1f\x8b"
ZSTD_MAGIC = re.compile(rb"\x28\xb5\x2f\xfd|[\x50-\x5f]\x2a\x4d\x18")
"""Start of a Zstandard frame or a skippable frame (RFC 8878). The Docker format has no media types to go by."""


def get_images_dir() -> Path:
    """Create and return the cache directory. It has mode 0700, because images contain world-writable directories."""
    path = get_cache_dir() / "images"
    path.mkdir(mode=0o700, parents=True, exist_ok=True)
    return path


def get_rootfs_path(layers: Sequence[str]) -> Path:
    """Return the cache path of the root filesystem with the given DiffIDs. The path need not exist."""
    return get_images_dir() / hashlib.sha256(" ".join(layers).encode()).hexdigest()[:32]


def unpack(image: ImageArchive, name: str, progress: ProgressCallback) -> None:
    """Unpack an image into the cache, unless it is already cached.

    Raises:
        ImageError: If unpacking fails. The message refers to the image as `name`.
    """
    root = get_rootfs_path(image.config.diff_ids)
    with lock_file(root.with_suffix(".lock")):
        if root.is_dir():  # unpacked concurrently by another process
            return
        staging = root.with_suffix(".part")
        shutil.rmtree(staging, ignore_errors=True)  # may remain from a killed process
        try:
            staging.mkdir()
            _apply_layers(image, staging, progress)
            staging.rename(root)
        except (OSError, EOFError, zlib.error, zstd.ZstdError, tarfile.TarError) as error:
            raise ImageError(f"cannot unpack {name} to {get_images_dir()}: {error}") from None
        finally:
            shutil.rmtree(staging, ignore_errors=True)


def find_partial_images() -> Iterator[Path]:
    """Yield orphaned staging directories. Each directory stays locked until the iterator advances."""
    for staging in (get_cache_dir() / "images").glob("*.part"):
        if not supports_locks(staging.parent):  # it may be in use
            return
        with suppress(BlockingIOError), lock_file(staging.with_suffix(".lock"), blocking=False):
            yield staging


def _apply_layers(image: ImageArchive, root: Path, progress: ProgressCallback) -> None:
    sizes = [_get_size(image, name) for name in image.layers]
    offset = 0
    for name, digest, size in zip(image.layers, image.config.diff_ids, sizes, strict=True):
        with image.files.open(name) as blob, _decompress(blob) as archive:
            layer = _HashingReader(archive, "sha512" if digest.startswith("sha512:") else "sha256")
            for _ in apply_layer(root, layer):
                progress((offset + blob.tell()) / sum(sizes))
            while layer.read(CHUNK_SIZE):  # the digest includes the trailing padding
                pass
        if layer.digest != digest:
            raise tarfile.ReadError(f"layer {name} is corrupt (digest mismatch)")
        offset += size


def _get_size(image: ImageArchive, name: str) -> int:
    with image.files.open(name) as file:
        return file.seek(0, os.SEEK_END)


class _HashingReader:
    """A stream wrapper that hashes all bytes read."""

    def __init__(self, archive: Readable, algorithm: str) -> None:
        self._archive = archive
        self._hash = hashlib.new(algorithm)

    def read(self, size: int) -> bytes:
        data = self._archive.read(size)
        self._hash.update(data)
        return data

    @property
    def digest(self) -> str:
        return f"{self._hash.name}:{self._hash.hexdigest()}"


@contextmanager
def _decompress(file: IO[bytes]) -> Iterator[Readable]:
    magic = file.read(4)
    file.seek(0)
    if magic.startswith(GZIP_MAGIC):
        with gzip.open(file) as stream:
            yield stream
    elif ZSTD_MAGIC.match(magic):
        with zstd.open(file) as stream:
            yield stream
    else:
        yield file
