"""Tests for the binary and Python CIFAR formats, using small synthetic files."""

import hashlib
import io
import os
import pickle
import struct
import tarfile
from collections.abc import Callable
from pathlib import Path
from typing import Any, ClassVar

import numpy as np
import pytest

from testbed.workload.datasets.base import DatasetError
from testbed.workload.datasets.cifar import CIFAR10, CIFAR100, MD5, load_cifar10, load_cifar100

BATCH_NAMES = [*(f"data_batch_{index}" for index in range(1, 6)), "test_batch"]


@pytest.fixture(autouse=True)
def cache(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))


def make_image(value: int) -> np.ndarray:
    """Return a constant image, except for red = 7 at (1, 2) and blue = 9 at (31, 31)."""
    pixels = np.full(3072, value, np.uint8)
    pixels[1 * 32 + 2], pixels[-1] = 7, 9
    return pixels


class Python2Pickler(pickle._Pickler):
    """Pickler that writes Python 2 strings, as in the original files."""

    dispatch: ClassVar[dict[type, Any]] = dict(pickle._Pickler.dispatch)

    def save_text(self, text: str | bytes) -> None:
        raw = text.encode() if isinstance(text, str) else text
        self.write(pickle.BINSTRING + struct.pack("<i", len(raw)) + raw)
        self.memoize(text)

    dispatch[bytes] = dispatch[str] = save_text


def encode_pickle(content: Any) -> bytes:
    file = io.BytesIO()
    Python2Pickler(file, 2).dump(content)
    return file.getvalue().replace(b"numpy._core", b"numpy.core")  # module name before NumPy 2


def write_archive(path: Path, files: dict[str, bytes]) -> Path:
    with tarfile.open(path, "w:gz") as tar:
        for name, content in files.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(content)
            tar.addfile(entry, io.BytesIO(content))
    return path


def encode_binary(files: dict[str, list[tuple[int, ...]]]) -> dict[str, bytes]:
    """Encode binary batches in which each image is filled with its last label."""
    return {
        f"cifar/{name}.bin": b"".join(bytes(labels) + make_image(labels[-1]).tobytes() for labels in images)
        for name, images in files.items()
    }


def accept_batches(monkeypatch, files):
    """Make the checksums of `files` the expected ones."""
    for name, content in files.items():
        monkeypatch.setitem(MD5, Path(name).name, hashlib.md5(content).hexdigest())


def test_reads_binary_format(tmp_path, monkeypatch):
    files = encode_binary({name: [(index,), (9,)] for index, name in enumerate(BATCH_NAMES)})
    accept_batches(monkeypatch, files)
    path = write_archive(tmp_path / "x.tar.gz", files)
    with pytest.raises(DatasetError, match="expected 6 training samples, got 10"):
        CIFAR10.install(6, path)
    CIFAR10.install(10, path)
    data = load_cifar10()
    assert data.train_labels.tolist() == [0, 9, 1, 9, 2, 9, 3, 9, 4, 9]
    assert data.test_labels.tolist() == [5, 9]
    assert data.train_inputs.shape == (10, 3, 32, 32)
    red, green, blue = data.train_inputs[2]
    assert (red[0, 0], red[1, 2], green[1, 2], blue[31, 31]) == (1, 7, 1, 9)


def test_python_format_matches_binary(tmp_path, monkeypatch):
    root = tmp_path / "cifar-100-python"
    root.mkdir()
    for name, labels in (("train", [3, 99, 0]), ("test", [42])):
        content = {
            "data": np.stack([make_image(label) for label in labels]),
            "fine_labels": labels,
            "coarse_labels": [1],
        }
        (root / name).write_bytes(encode_pickle(content))
        accept_batches(monkeypatch, {name: (root / name).read_bytes()})
    CIFAR100.install(3, tmp_path)
    from_python = load_cifar100()
    files = encode_binary({"train": [(1, 3), (1, 99), (1, 0)], "test": [(1, 42)]})
    accept_batches(monkeypatch, files)
    CIFAR100.install(3, write_archive(tmp_path / "x.tgz", files))
    for actual, expected in zip(vars(from_python).values(), vars(load_cifar100()).values(), strict=True):
        assert np.array_equal(actual, expected)


def test_rejects_malicious_pickle(tmp_path: Path) -> None:
    marker = tmp_path / "mark"

    class Exploit:
        def __reduce__(self) -> tuple[Callable[..., Any], tuple[Any, ...]]:
            return os.mkdir, (str(marker),)

    (tmp_path / "train").write_bytes(pickle.dumps({"data": Exploit()}, 2))
    (tmp_path / "test").write_bytes(b"")
    with pytest.raises(DatasetError, match="train is corrupt or modified"):
        CIFAR100.install(1, tmp_path)
    assert not marker.exists()


@pytest.mark.parametrize(
    ("files", "message"),
    [
        (encode_binary({name: [(1,)] for name in BATCH_NAMES[1:]}), "data_batch_1.bin not found"),
        (
            encode_binary({name: [(1,)] for name in BATCH_NAMES}),
            "data_batch_1.bin is corrupt or modified (checksum mismatch)",
        ),
        ({f"{root}/test_batch": b"" for root in "ab"}, "contains more than one test_batch"),
    ],
)
def test_rejects_invalid_archive(tmp_path: Path, files: dict[str, bytes], message: str) -> None:
    path = write_archive(tmp_path / "x.tar.gz", files)
    with pytest.raises(DatasetError) as excinfo:
        CIFAR10.install(6, path)
    assert str(excinfo.value) == f"{path}: {message}; get {CIFAR10.archive} again ({CIFAR10.upstream})"
    assert CIFAR10.check().startswith("cifar10 is not installed; get")
