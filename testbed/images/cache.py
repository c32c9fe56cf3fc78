"""Unpacked images in the user's cache folder, each once.

`<cache>/wan-testbed/images/<key>` is the root of an image. It appears there in one move, when it is whole.
"""

from __future__ import annotations

import fcntl
import gzip
import hashlib
import os
import shutil
import subprocess
import tarfile
import tempfile
import zlib
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import IO

from testbed.images.archive import Saved
from testbed.images.errors import ImageFault
from testbed.images.layers import AT_ONCE, Readable, add_layer
from testbed.paths import cache_folder

Progress = Callable[[float], None]
"""Is called with the part that is done, from 0 to 1."""
GZIP, ZSTD = b"\x1f\x8b", b"\x28\xb5\x2f\xfd"
"""The first bytes of what they have compressed."""


def images_folder() -> Path:
    """Return the folder of all images. Only its owner enters it, since some folders of images are open to everybody."""
    folder = cache_folder() / "images"
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    return folder


def root_of(layers: Sequence[str]) -> Path:
    """Return where an image of these layers is unpacked, or will be."""
    return images_folder() / hashlib.sha256(" ".join(layers).encode()).hexdigest()[:32]


def unpack(image: Saved, name: str, progress: Progress) -> None:
    """Unpack an image that is not there yet; ImageFault, which calls it `name`, if that cannot be done."""
    root = root_of(image.description.layers)
    with _locked(root.with_suffix(".lock")):
        if root.is_dir():  # another command has unpacked it meanwhile
            return
        unfinished = root.with_suffix(".part")
        shutil.rmtree(unfinished, ignore_errors=True)  # of a command that was killed
        try:
            unfinished.mkdir()
            _add_layers(image, unfinished, progress)
            unfinished.rename(root)
        except (OSError, EOFError, zlib.error, tarfile.TarError) as error:
            raise ImageFault(f"{name} cannot be unpacked to {images_folder()}: {error}") from None
        finally:
            shutil.rmtree(unfinished, ignore_errors=True)


def half_unpacked() -> Iterator[Path]:
    """Yield what killed commands have left. No other command unpacks that image until the next one is asked for."""
    for unfinished in (cache_folder() / "images").glob("*.part"):
        with open(unfinished.with_suffix(".lock"), "w") as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                continue
            yield unfinished


@contextmanager
def _locked(path: Path) -> Iterator[None]:
    with open(path, "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def _add_layers(image: Saved, root: Path, progress: Progress) -> None:
    sizes = [_size(image, name) for name in image.layers]
    before = 0
    for name, digest, size in zip(image.layers, image.description.layers, sizes, strict=True):
        with image.files.open(name) as packed, _decompressed(packed) as archive:
            layer = _Layer(archive)
            for _ in add_layer(root, layer):
                progress((before + packed.tell()) / sum(sizes))
            while layer.read(AT_ONCE):  # what fills up the archive belongs to its digest
                pass
        if layer.digest != digest:
            raise tarfile.ReadError(f"the layer {name} is damaged")
        before += size


def _size(image: Saved, name: str) -> int:
    with image.files.open(name) as file:
        return file.seek(0, os.SEEK_END)


class _Layer:
    """A layer's archive, and the digest of what has been read of it."""

    def __init__(self, archive: Readable) -> None:
        self._archive, self._sum = archive, hashlib.sha256()

    def read(self, size: int) -> bytes:
        data = self._archive.read(size)
        self._sum.update(data)
        return data

    @property
    def digest(self) -> str:
        return f"sha256:{self._sum.hexdigest()}"


@contextmanager
def _decompressed(file: IO[bytes]) -> Iterator[Readable]:
    start = file.read(4)
    file.seek(0)
    if start.startswith(GZIP):
        with gzip.open(file) as plain:
            yield plain
    elif start == ZSTD:
        with _from_zstd(file) as plain:
            yield plain
    else:
        yield file


@contextmanager
def _from_zstd(file: IO[bytes]) -> Iterator[Readable]:
    """Decompress with the program of that name, as Python cannot."""
    if shutil.which("zstd") is None:
        raise tarfile.CompressionError("a layer is compressed with zstd; install that program")
    with tempfile.TemporaryFile(dir=images_folder()) as copy:  # the layer may lie in the middle of an archive
        shutil.copyfileobj(file, copy, AT_ONCE)
        copy.seek(0)
        with subprocess.Popen(["zstd", "--decompress", "--stdout"], stdin=copy, stdout=subprocess.PIPE) as program:
            assert program.stdout is not None
            yield program.stdout
