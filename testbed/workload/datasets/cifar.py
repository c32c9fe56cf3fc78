"""CIFAR-10 and CIFAR-100 (Krizhevsky: Learning Multiple Layers of Features from Tiny Images, 2009).

Both are available in two versions. The binary one stores an image as its label, or a coarse and a fine one, and 3,072
bytes: 1,024 of red row by row, then green, then blue. The Python version has the same bytes as pickled arrays.
"""

from __future__ import annotations

import importlib
import importlib.util
import io
import pickle
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import numpy as np

from testbed.workload.datasets.archive import files_named
from testbed.workload.datasets.base import Array, Data
from testbed.workload.datasets.download import Origin

PAGE = "www.cs.toronto.edu/~kriz/cifar.html"
IMAGE = 3 * 32 * 32


@dataclass(frozen=True)
class Version:
    """File layout of one of the two data sets."""

    train: Sequence[str]
    """Its files in the Python version; those of the binary one end in .bin."""
    test: str
    key: str
    """of the labels in a pickled dict."""
    label_bytes: int
    """number of them before each image; the last one is used."""
    classes: int


TEN = Version([f"data_batch_{number}" for number in range(1, 6)], "test_batch", "labels", 1, 10)
HUNDRED = Version(["train"], "test", "fine_labels", 2, 100)


def cifar10() -> Data:
    """50,000 and 10,000 photographs of 32 x 32 in 10 classes."""
    # of all training pixels; davidcpage/cifar10-fast, utils.py
    mean, deviation = (0.4914, 0.4822, 0.4465), (0.2471, 0.2435, 0.2616)
    return Data(**CIFAR10.arrays(), scale=255, mean=mean, deviation=deviation)


def cifar100() -> Data:
    """50,000 and 10,000 photographs of 32 x 32 in 100 classes, by their fine labels."""
    # of all training pixels; weiaicunzai/pytorch-cifar100, conf/global_settings.py
    mean, deviation = (0.5071, 0.4867, 0.4408), (0.2675, 0.2565, 0.2761)
    return Data(**CIFAR100.arrays(), scale=255, mean=mean, deviation=deviation)


def read_cifar(version: Version, place: Path) -> dict[str, Array]:
    """Read either version from its archive or its folder; ValueError says what is wrong with it."""
    names = [*version.train, version.test]
    files = files_named(place, [*names, *(f"{name}.bin" for name in names)])
    binary = any(name.endswith(".bin") for name in files)
    pieces = []
    for name in (f"{name}.bin" if binary else name for name in names):
        if name not in files:
            raise ValueError(f"it holds no {name}")
        try:
            images, labels = (_binary if binary else _pickled)(files.pop(name), version)
            if labels.max(initial=0) >= version.classes:
                raise ValueError(f"a label is {labels.max()}")
        except ValueError as error:
            raise ValueError(f"{name} is damaged ({error})") from None
        pieces.append((images.reshape(-1, 3, 32, 32), labels))
    images, labels = (np.concatenate(parts) for parts in zip(*pieces[:-1], strict=True))
    tested, answers = pieces[-1]
    return {"train_inputs": images, "train_labels": labels, "test_inputs": tested, "test_labels": answers}


def _binary(raw: bytes, version: Version) -> tuple[Array, Array]:
    size = version.label_bytes + IMAGE
    if not raw or len(raw) % size:
        raise ValueError(f"{len(raw)} bytes are not a whole number of images")
    rows = np.frombuffer(raw, np.uint8).reshape(-1, size)
    return rows[:, version.label_bytes :], rows[:, version.label_bytes - 1]


def _pickled(raw: bytes, version: Version) -> tuple[Array, Array]:
    try:
        content = _Unpickler(io.BytesIO(raw), encoding="bytes").load()
        named = {key.decode() if isinstance(key, bytes) else key: value for key, value in content.items()}
        images, labels = named["data"], np.array(named[version.key], np.uint8)
    except Exception as error:  # a damaged pickle may raise anything
        raise ValueError(f"{type(error).__name__}: {error}") from None
    if not isinstance(images, np.ndarray) or images.dtype != np.uint8 or images.shape != (len(labels), IMAGE):
        raise ValueError("its numbers of images and labels differ, or an image is not 3,072 bytes")
    return images, labels


_ARRAYS = {
    "_reconstruct": np.empty(0).__reduce__()[0],  # defined in another module since numpy 2
    "ndarray": np.ndarray,
    "dtype": np.dtype,
}
"""All objects that a pickled array refers to."""


class _Unpickler(pickle.Unpickler):
    """Loads only arrays, numbers, text, lists and dicts, as an unrestricted pickle could call any function."""

    def find_class(self, module: str, name: str) -> Any:
        if module.partition(".")[0] == "numpy" and name in _ARRAYS:
            return _ARRAYS[name]
        raise pickle.UnpicklingError(f"it asks for {module}.{name}")


def _has_torchvision() -> bool:
    return importlib.util.find_spec("torchvision") is not None


def _fetch(name: str, folder: Path) -> Path:
    """Fetch a data set with torchvision, which knows its address and verifies the download."""
    if not _has_torchvision():
        raise ValueError("torchvision, which could fetch it, is not installed; install it (pip install torchvision)")
    try:
        getattr(importlib.import_module("torchvision.datasets"), name)(root=str(folder), download=True)
    except (OSError, RuntimeError, ImportError) as error:
        raise ValueError(f"torchvision could not fetch it ({error}); check its installation and the network") from None
    return folder


CIFAR10 = Origin(
    "cifar10", "cifar-10-binary.tar.gz", PAGE, partial(_fetch, "CIFAR10"), partial(read_cifar, TEN), _has_torchvision
)
CIFAR100 = Origin(
    "cifar100", "cifar-100-binary.tar.gz", PAGE, partial(_fetch, "CIFAR100"), partial(read_cifar, HUNDRED),
    _has_torchvision,
)  # fmt: skip
