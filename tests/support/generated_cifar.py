"""Random images in CIFAR-10's binary format."""

import hashlib
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import numpy as np
import pytest

from testbed.workload.datasets.cifar import CIFAR10, MD5

IMAGES = np.random.default_rng(0).integers(1, 256, (6, 10, 3, 32, 32), np.uint8)
"""Ten images for each of the five training files and for the test file."""


@contextmanager
def install_generated_cifar(directory: Path) -> Iterator[None]:
    """Install `IMAGES` as `cifar10`, in a private cache."""
    names = [*(f"data_batch_{number}" for number in range(1, 6)), "test_batch"]
    for name, images in zip(names, IMAGES, strict=True):
        np.column_stack([np.arange(10, dtype=np.uint8), images.reshape(10, -1)]).tofile(directory / f"{name}.bin")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("XDG_CACHE_HOME", str(directory / "cache"))
        for file in directory.glob("*.bin"):
            patch.setitem(MD5, file.name, hashlib.md5(file.read_bytes()).hexdigest())
        CIFAR10.install(50, directory)
        yield
