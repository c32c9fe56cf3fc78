"""Fashion-MNIST, and the IDX file format."""

from __future__ import annotations

import gzip
import math
import zlib
from collections.abc import Sequence
from pathlib import Path

import numpy as np
import numpy.typing as npt

from testbed.workload.datasets.base import Data, DataMissing
from testbed.workload.datasets.cache import cached_array, stamp

NAMES = ("train-images-idx3-ubyte", "train-labels-idx1-ubyte", "t10k-images-idx3-ubyte", "t10k-labels-idx1-ubyte")
FASHION_FILES = [Path("/usr/share/datasets/fashion-mnist") / f"{name}.gz" for name in NAMES]
REINSTALL_FASHION = "sudo apt-get install --reinstall dataset-fashion-mnist"


def decode_idx(raw: bytes) -> npt.NDArray[np.uint8]:
    """Decode an IDX file: two zero bytes, type 8 (bytes), the number of axes, big-endian sizes, the bytes.

    ValueError says what is wrong with the file.
    """
    if raw[:3] != b"\x00\x00\x08" or len(raw) < 4 + 4 * raw[3]:
        raise ValueError("it is not an IDX file of bytes")
    begin = 4 + 4 * raw[3]
    sizes = tuple(int(size) for size in np.frombuffer(raw, ">u4", raw[3], 4))
    if len(raw) - begin != math.prod(sizes):
        raise ValueError(f"it has {len(raw) - begin} bytes of data instead of {math.prod(sizes)}")
    return np.frombuffer(raw, np.uint8, offset=begin).reshape(sizes)


def read_idx(path: Path, remedy: str) -> npt.NDArray[np.uint8]:
    """Read an IDX file, compressed or not; DataMissing, with the remedy, if it is damaged."""
    raw = path.read_bytes()
    try:
        return decode_idx(gzip.decompress(raw) if path.suffix == ".gz" else raw)
    except (ValueError, EOFError, gzip.BadGzipFile, zlib.error) as error:
        raise DataMissing(f"{path} is damaged: {error}; get it again with: {remedy}") from None


def fashion_missing() -> str:
    """What is not installed and how to get it."""
    missing = [path for path in FASHION_FILES if not path.exists()]
    return f"{missing[0]} is missing; get it with: sudo apt-get install dataset-fashion-mnist" if missing else ""


def fashion_mnist() -> Data:
    """Xiao, Rasul, Vollgraf: Fashion-MNIST, 2017; 60,000 and 10,000 images of 28 x 28."""
    if missing := fashion_missing():
        raise DataMissing(missing)
    # The published mean and deviation of the training set.
    return images(FASHION_FILES, REINSTALL_FASHION, 0.2860, 0.3530)


def images(files: Sequence[Path], remedy: str, mean: float, deviation: float) -> Data:
    """Load training images and labels, then test images and labels; each file is decoded only once."""
    arrays = [cached_array(f"{path.stem}-{stamp(path)}", lambda path=path: read_idx(path, remedy)) for path in files]  # type: ignore[misc]
    train_images, train_labels, test_images, test_labels = arrays
    return Data(train_images, train_labels, test_images, test_labels, scale=255, mean=(mean,), deviation=(deviation,))
