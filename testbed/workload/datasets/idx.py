"""Fashion-MNIST and the IDX file format."""

from __future__ import annotations

import gzip
import math
import zlib
from collections.abc import Sequence
from functools import partial
from pathlib import Path

import numpy as np
import numpy.typing as npt

from testbed.workload.datasets.base import Dataset, DatasetError
from testbed.workload.datasets.cache import get_file_version, load_or_build_array

IDX_NAMES = ("train-images-idx3-ubyte", "train-labels-idx1-ubyte", "t10k-images-idx3-ubyte", "t10k-labels-idx1-ubyte")
FASHION_FILES = [Path("/usr/share/datasets/fashion-mnist") / f"{name}.gz" for name in IDX_NAMES]
REINSTALL_FASHION = "sudo apt-get install --reinstall dataset-fashion-mnist"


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


def read_idx(path: Path, hint: str) -> npt.NDArray[np.uint8]:
    """Read an optionally gzipped IDX file.

    Raises:
        DatasetError: If the file is corrupt. `hint` is the command to reinstall it.
    """
    raw = path.read_bytes()
    try:
        return decode_idx(gzip.decompress(raw) if path.suffix == ".gz" else raw)
    except (ValueError, EOFError, gzip.BadGzipFile, zlib.error) as error:
        raise DatasetError(f"{path} is corrupt: {error}; reinstall it with: {hint}") from None


def check_fashion_mnist() -> str:
    """Return an error message if Fashion-MNIST is not installed, otherwise an empty string."""
    missing = [path for path in FASHION_FILES if not path.exists()]
    return f"{missing[0]} is missing; get it with: sudo apt-get install dataset-fashion-mnist" if missing else ""


def load_fashion_mnist() -> Dataset:
    """Load Fashion-MNIST (Xiao, Rasul, Vollgraf 2017): 60,000 training and 10,000 test images of 28 x 28 pixels."""
    if error := check_fashion_mnist():
        raise DatasetError(error)
    # Published mean and standard deviation of the training set.
    return load_idx_dataset(FASHION_FILES, REINSTALL_FASHION, 0.2860, 0.3530)


def load_idx_dataset(files: Sequence[Path], hint: str, mean: float, std: float) -> Dataset:
    """Load and cache four IDX files: training images, training labels, test images and test labels."""
    train_images, train_labels, test_images, test_labels = (
        load_or_build_array(f"{path.stem}-{get_file_version(path)}", partial(read_idx, path, hint)) for path in files
    )
    return Dataset(train_images, train_labels, test_images, test_labels, scale=255, mean=(mean,), std=(std,))
