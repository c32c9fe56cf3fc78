"""The IDX file format of MNIST and Fashion-MNIST."""

import gzip
import hashlib
import math
import zlib
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

import numpy as np
import numpy.typing as npt

from testbed.workload.datasets.archive import read_named_files
from testbed.workload.datasets.base import Array, Dataset, DatasetError
from testbed.workload.datasets.cache import get_file_version, load_or_build_array

IDX_NAMES = ("train-images-idx3-ubyte", "train-labels-idx1-ubyte", "t10k-images-idx3-ubyte", "t10k-labels-idx1-ubyte")
ARRAY_KEYS = ("train_inputs", "train_labels", "test_inputs", "test_labels")


def decode_idx(raw: bytes) -> npt.NDArray[np.uint8]:
    """Decode an IDX file: two zero bytes, type code 8 (uint8), the number of axes, big-endian sizes, then the data.

    Raises:
        ValueError: If the header or length is invalid.
    """
    if raw[:3] != b"\x00\x00\x08" or len(raw) < 4 + 4 * raw[3]:
        raise ValueError("not an IDX file of type uint8")
    offset = 4 + 4 * raw[3]
    shape = tuple(int(size) for size in np.frombuffer(raw, ">u4", raw[3], 4))
    if len(raw) - offset != math.prod(shape):
        raise ValueError(f"expected {math.prod(shape)} bytes of data, got {len(raw) - offset}")
    return np.frombuffer(raw, np.uint8, offset=offset).reshape(shape)


def read_idx(path: Path, sha256: str, hint: str) -> npt.NDArray[np.uint8]:
    """Read an optionally gzipped IDX file, given the checksum of its uncompressed content.

    Raises:
        DatasetError: If the file is corrupt. `hint` is the command to reinstall it.
    """
    try:
        return decode_idx(_verify({path.name: path.read_bytes()}, path.name.removesuffix(".gz"), "sha256", sha256))
    except ValueError as error:
        raise DatasetError(f"{path.parent}: {error}; reinstall it with: {hint}") from None


def load_idx_dataset(files: Sequence[Path], checksums: Sequence[str], hint: str, mean: float, std: float) -> Dataset:
    """Verify, load and cache four IDX files: training images, training labels, test images and test labels."""
    train_images, train_labels, test_images, test_labels = (
        load_or_build_array(f"{path.stem}-{get_file_version(path)}", partial(read_idx, path, sha256, hint))
        for path, sha256 in zip(files, checksums, strict=True)
    )
    return Dataset(train_images, train_labels, test_images, test_labels, scale=255, mean=(mean,), std=(std,))


def read_verified_files(root: Path, algorithm: str, checksums: Sequence[str]) -> dict[str, Array]:
    """Read the four files of `IDX_NAMES`, optionally gzipped, from a directory or archive.

    Args:
        root: Directory or archive.
        algorithm: Name of a `hashlib` algorithm.
        checksums: Checksums of the uncompressed files.

    Raises:
        ValueError: If a file is missing or its checksum does not match.
    """
    files = read_named_files(root, [variant for name in IDX_NAMES for variant in _list_variants(name)])
    entries = zip(ARRAY_KEYS, IDX_NAMES, checksums, strict=True)
    return {key: decode_idx(_verify(files, name, algorithm, checksum)) for key, name, checksum in entries}


def _list_variants(name: str) -> list[str]:
    """Return the accepted names of a file. 7-Zip extracts to names such as `train-images.idx3-ubyte`."""
    names = [name, name.replace("-idx", ".idx")]
    return [*(f"{stem}.gz" for stem in names), *names]


def _verify(files: dict[str, bytes], name: str, algorithm: str, checksum: str) -> bytes:
    variants = [variant for variant in _list_variants(name) if variant in files]
    if not variants:
        raise ValueError(f"{name} not found")
    for variant in variants:
        with suppress(EOFError, gzip.BadGzipFile, zlib.error):
            raw = gzip.decompress(files[variant]) if variant.endswith(".gz") else files[variant]
            if hashlib.new(algorithm, raw).hexdigest() == checksum:
                return raw
    raise ValueError(f"{name} is corrupt or modified (checksum mismatch)")
