"""CIFAR's two versions, from small archives and folders of the very format."""

from __future__ import annotations

import io
import os
import pickle
import struct
import sys
import tarfile
from collections.abc import Callable
from pathlib import Path
from types import ModuleType
from typing import Any, ClassVar

import numpy as np
import pytest

from testbed.workload.datasets.base import DataMissing
from testbed.workload.datasets.cifar import CIFAR10, CIFAR100, cifar10, cifar100

TEN = [*(f"data_batch_{number}" for number in range(1, 6)), "test_batch"]


@pytest.fixture(autouse=True)
def cache(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))


def image(number: int) -> np.ndarray:
    """An image of one colour that has red 7 in row 1, column 2, and blue 9 in the last corner."""
    pixels = np.full(3072, number, np.uint8)
    pixels[1 * 32 + 2], pixels[-1] = 7, 9
    return pixels


class Python2(pickle._Pickler):
    """Writes text and bytes as Python 2 has written them into the originals."""

    dispatch: ClassVar[dict[type, Any]] = dict(pickle._Pickler.dispatch)

    def save_text(self, text: str | bytes) -> None:
        raw = text.encode() if isinstance(text, str) else text
        self.write(pickle.BINSTRING + struct.pack("<i", len(raw)) + raw)
        self.memoize(text)

    dispatch[bytes] = dispatch[str] = save_text


def pickled(content: Any) -> bytes:
    file = io.BytesIO()
    Python2(file, 2).dump(content)
    return file.getvalue().replace(b"numpy._core", b"numpy.core")  # where it was before numpy 2


def archive(path: Path, files: dict[str, bytes]) -> Path:
    with tarfile.open(path, "w:gz") as packed:
        for name, content in files.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(content)
            packed.addfile(entry, io.BytesIO(content))
    return path


def binary(files: dict[str, list[tuple[int, ...]]]) -> dict[str, bytes]:
    """Each file's images, of the colour that is their last label."""
    return {
        f"cifar/{name}.bin": b"".join(bytes(labels) + image(labels[-1]).tobytes() for labels in images)
        for name, images in files.items()
    }


def test_the_binary_version_is_read_channel_by_channel(tmp_path: Path) -> None:
    place = archive(tmp_path / "x.tar.gz", binary({name: [(number,), (9,)] for number, name in enumerate(TEN)}))
    CIFAR10.get(10, place)
    data = cifar10()
    assert data.train_labels.tolist() == [0, 9, 1, 9, 2, 9, 3, 9, 4, 9]
    assert data.test_labels.tolist() == [5, 9]
    assert data.train_inputs.shape == (10, 3, 32, 32)
    red, green, blue = data.train_inputs[2]
    assert (red[0, 0], red[1, 2], green[1, 2], blue[31, 31]) == (1, 7, 1, 9)


def test_the_python_version_holds_the_same(tmp_path: Path) -> None:
    folder = tmp_path / "cifar-100-python"
    folder.mkdir()
    for name, labels in (("train", [3, 99, 0]), ("test", [42])):
        content = {"data": np.stack([image(label) for label in labels]), "fine_labels": labels, "coarse_labels": [1]}
        (folder / name).write_bytes(pickled(content))
    CIFAR100.get(3, tmp_path)
    from_python = cifar100()
    CIFAR100.get(3, archive(tmp_path / "x.tgz", binary({"train": [(1, 3), (1, 99), (1, 0)], "test": [(1, 42)]})))
    for one, other in zip(vars(from_python).values(), vars(cifar100()).values(), strict=True):
        assert np.array_equal(one, other)


def test_a_pickle_that_calls_something_is_refused(tmp_path: Path) -> None:
    mark = tmp_path / "mark"

    class Harm:
        def __reduce__(self) -> tuple[Callable[..., Any], tuple[Any, ...]]:
            return os.mkdir, (str(mark),)

    (tmp_path / "train").write_bytes(pickle.dumps({"data": Harm()}, 2))
    (tmp_path / "test").write_bytes(b"")
    with pytest.raises(DataMissing, match=r"train is damaged.*it asks for posix\.mkdir"):
        CIFAR100.get(1, tmp_path)
    assert not mark.exists()


@pytest.mark.parametrize(
    ("files", "words"),
    [
        (binary({name: [(1,)] for name in TEN[1:]}), "it holds no data_batch_1.bin"),
        (binary({name: [(1,)] for name in TEN}), "it holds 5 training samples, not 6"),
        (binary({name: [(10,)] for name in TEN}), "data_batch_1.bin is damaged (a label is 10)"),
        (
            {f"{name}.bin": b"12" for name in TEN},
            "data_batch_1.bin is damaged (2 bytes are not a whole number of images)",
        ),
        ({f"{folder}/test_batch": b"" for folder in "ab"}, "it holds more than one test_batch"),
    ],
)
def test_what_is_wrong_names_the_file_and_where_to_get_it(tmp_path: Path, files: dict[str, bytes], words: str) -> None:
    place = archive(tmp_path / "x.tar.gz", files)
    with pytest.raises(DataMissing) as fault:
        CIFAR10.get(6, place)
    assert str(fault.value) == f"{place}: {words}; get {CIFAR10.archive} again ({CIFAR10.offered})"
    assert CIFAR10.missing().startswith("cifar10 is not installed; get")


def test_torchvision_fetches_it_where_it_is_installed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def download(root: str, download: bool) -> None:
        archive(Path(root) / "cifar-10-python.tar.gz", {})
        for name in TEN:
            (Path(root) / name).write_bytes(pickled({"data": image(1)[None], "labels": [1]}))

    played = ModuleType("torchvision.datasets")
    vars(played)["CIFAR10"] = download
    monkeypatch.setitem(sys.modules, "torchvision.datasets", played)
    monkeypatch.setattr("testbed.workload.datasets.cifar._has_torchvision", lambda: True)
    CIFAR10.get(5)
    assert cifar10().train_labels.tolist() == [1] * 5
