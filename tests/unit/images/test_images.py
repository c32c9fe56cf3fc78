"""Container images become folders: layer upon layer, each once, and nothing outside of them."""

from __future__ import annotations

import fcntl
import io
import os
import tarfile
from pathlib import Path

import pytest

from testbed.engines.host.cleanup import leftovers
from testbed.images.cache import GZIP
from testbed.images.errors import ImageFault
from testbed.images.image import Image, unpacked
from testbed.images.symlinks import which
from tests.support.image_archive import layer, write_archive, write_oci

BASE = layer(
    {
        "usr/bin/sh": b"old", "usr/bin/ls": b"ls", "bin": "usr/bin", "etc/conf/a": b"a", "etc/conf/b": b"b",
        "etc/gone": b"", "sbin": "/usr/bin",
    },
    folders=["usr", "usr/bin"],
)  # fmt: skip
CHANGES = layer({"bin/sh": b"new", "etc/gone": None, "etc/conf/c": b"c", "etc/conf/.wh..wh..opq": b""})


@pytest.fixture(autouse=True)
def cache(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    return tmp_path / "cache" / "wan-testbed" / "images"


def files(image: Image) -> dict[str, str]:
    """All files by their paths, with their contents; links are followed only in the folder."""
    found = [path for path in image.root.rglob("*") if not path.is_dir() or path.is_symlink()]
    return {
        str(path.relative_to(image.root)): os.readlink(path) if path.is_symlink() else path.read_text()
        for path in found
    }


def test_layers_add_replace_and_hide(tmp_path: Path, cache: Path) -> None:
    expected = {
        "bin": "usr/bin", "sbin": "/usr/bin", "usr/bin/sh": "new", "usr/bin/ls": "ls", "etc/conf/c": "c",
    }  # fmt: skip
    image = unpacked(str(write_archive(tmp_path / "image.tar", [BASE, CHANGES], ["LANG=C", "A=b=c"])))
    assert files(image) == expected
    assert image.environment["A"] == "b=c" and image.environment["PATH"].endswith(":/sbin:/bin")
    assert int((image.root / "usr/bin/sh").stat().st_mtime) == 1_600_000_000
    # The same layers in the other form are not unpacked again.
    assert unpacked(str(write_oci(tmp_path / "image", [BASE, CHANGES]))).root == image.root
    assert [path.name for path in cache.iterdir() if path.is_dir()] == [image.root.name]


def test_programs_are_found_as_in_a_container(tmp_path: Path) -> None:
    root = str(unpacked(str(write_oci(tmp_path / "image", [BASE]))).root)
    assert which(root, "ls", "/none:/sbin") == "/sbin/ls"
    assert which(root, "/bin/ls", "") == "/bin/ls"
    assert which(root, "true", "/none:/sbin") is None


def test_nothing_leaves_the_folder(tmp_path: Path, cache: Path) -> None:
    outside = tmp_path / "outside"
    outside.mkdir()
    (outside / "kept").write_text("as it was")
    up = "../" * 20
    hostile = layer(
        {
            f"{up}{outside}/one": b"1", f"{outside}/two": b"2", "link": str(outside), "link/kept": b"3",
            "up": f"{up}{outside}", "up/kept": None, "a/.wh..": b"", "a/.wh...": b"", "a/.wh.": b"",
        }
    )  # fmt: skip
    packed = io.BytesIO(hostile)
    with tarfile.open(fileobj=packed, mode="a") as archive:
        for name, kind, target in (("hard", tarfile.LNKTYPE, "link/kept"), ("null", tarfile.CHRTYPE, "")):
            entry = tarfile.TarInfo(name)
            entry.type, entry.linkname = kind, target
            archive.addfile(entry)
    image = unpacked(str(write_archive(tmp_path / "image.tar", [packed.getvalue()])))
    assert [(path.name, path.read_text()) for path in outside.iterdir()] == [("kept", "as it was")]
    inside = str(outside).lstrip("/")
    assert files(image) == {
        f"{inside}/one": "1", f"{inside}/two": "2", "link": str(outside), "up": f"{up}{outside}", "hard": "3",
        f"{inside}/kept": "3",
    }  # fmt: skip


def test_what_is_no_image_is_one_message(tmp_path: Path, cache: Path) -> None:
    def fault(place: Path) -> str:
        with pytest.raises(ImageFault) as raised:
            unpacked(str(place))
        return str(raised.value).replace(f"{tmp_path}/", "")

    (tmp_path / "text.tar").write_text("no archive")
    (tmp_path / "empty").mkdir()
    assert fault(tmp_path / "none.tar") == "there is no image none.tar; write one with: docker save NAME -o image.tar"
    assert fault(tmp_path / "text.tar").startswith("text.tar is no archive of an image; ")
    assert fault(tmp_path / "empty").startswith("empty is no whole image: it has no index.json; ")
    image = write_oci(tmp_path / "image", [BASE, CHANGES])
    packed = next(path for path in (image / "blobs/sha256").iterdir() if path.read_bytes()[:2] == GZIP)
    whole = packed.read_bytes()
    for damaged in (whole[:-20], whole[:40] + b"\0" + whole[41:]):
        packed.write_bytes(damaged)
        assert fault(image).startswith("image cannot be unpacked to ")
        assert not [path for path in cache.iterdir() if path.is_dir()]
    packed.write_bytes(whole)
    assert unpacked(str(image)).root.is_dir()


def test_what_a_killed_command_has_left_is_found(tmp_path: Path, cache: Path) -> None:
    image = unpacked(str(write_oci(tmp_path / "image", [BASE])))
    left = image.root.rename(image.root.with_suffix(".part"))
    assert f"the folder {left}" in [leftover.what for leftover in leftovers()]
    with open(left.with_suffix(".lock")) as lock:  # as a command does that is unpacking
        fcntl.flock(lock, fcntl.LOCK_EX)
        assert f"the folder {left}" not in [leftover.what for leftover in leftovers()]
    next(leftover for leftover in leftovers() if leftover.what == f"the folder {left}").remove()
    assert not left.exists()
