"""Tests of layer application, caching and confinement to the root filesystem."""

import fcntl
import io
import os
import tarfile
from pathlib import Path

import pytest

from testbed.engines.cleanup import find_orphans
from testbed.engines.images.cache import GZIP_MAGIC
from testbed.engines.images.errors import ImageError
from testbed.engines.images.image import Image, prepare_image
from testbed.engines.images.symlinks import which
from tests.support.image_archive import build_layer, write_archive, write_oci

BASE = build_layer(
    {
        "usr/bin/sh": b"old", "usr/bin/ls": b"ls", "bin": "usr/bin", "etc/conf/a": b"a", "etc/conf/b": b"b",
        "etc/gone": b"", "sbin": "/usr/bin",
    },
    directories=["usr", "usr/bin"],
)  # fmt: skip
CHANGES = build_layer({"bin/sh": b"new", "etc/gone": None, "etc/conf/c": b"c", "etc/conf/.wh..wh..opq": b""})


@pytest.fixture(autouse=True)
def cache(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    return tmp_path / "cache" / "wan-testbed" / "images"


def read_files(image: Image) -> dict[str, str]:
    """Return the contents of all files and the targets of all symbolic links, by relative path."""
    paths = [path for path in image.root.rglob("*") if not path.is_dir() or path.is_symlink()]
    return {
        str(path.relative_to(image.root)): os.readlink(path) if path.is_symlink() else path.read_text()
        for path in paths
    }


def test_applies_layers_and_whiteouts(tmp_path: Path, cache: Path) -> None:
    expected = {
        "bin": "usr/bin", "sbin": "/usr/bin", "usr/bin/sh": "new", "usr/bin/ls": "ls", "etc/conf/c": "c",
    }  # fmt: skip
    image = prepare_image(str(write_archive(tmp_path / "image.tar", [BASE, CHANGES], ["LANG=C", "A=b=c"])))
    assert read_files(image) == expected
    assert image.environment["A"] == "b=c" and image.environment["PATH"].endswith(":/sbin:/bin")
    assert int((image.root / "usr/bin/sh").stat().st_mtime) == 1_600_000_000
    # An OCI layout with the same layers hits the cache.
    assert prepare_image(str(write_oci(tmp_path / "image", [BASE, CHANGES]))).root == image.root
    assert [path.name for path in cache.iterdir() if path.is_dir()] == [image.root.name]


def test_which_resolves_within_rootfs(tmp_path: Path) -> None:
    root = str(prepare_image(str(write_oci(tmp_path / "image", [BASE]))).root)
    assert which(root, "ls", "/none:/sbin") == "/sbin/ls"
    assert which(root, "/bin/ls", "") == "/bin/ls"
    assert which(root, "true", "/none:/sbin") is None


def test_extraction_is_confined_to_rootfs(tmp_path: Path, cache: Path) -> None:
    outside = tmp_path / "outside"
    outside.mkdir()
    (outside / "existing").write_text("unchanged")
    up = "../" * 20
    hostile = build_layer(
        {
            f"{up}{outside}/one": b"1", f"{outside}/two": b"2", "link": str(outside), "link/existing": b"3",
            "up": f"{up}{outside}", "up/existing": None, "a/.wh..": b"", "a/.wh...": b"", "a/.wh.": b"",
        }
    )  # fmt: skip
    blob = io.BytesIO(hostile)
    with tarfile.open(fileobj=blob, mode="a") as archive:
        for name, kind, target in (("hard", tarfile.LNKTYPE, "link/existing"), ("null", tarfile.CHRTYPE, "")):
            entry = tarfile.TarInfo(name)
            entry.type, entry.linkname = kind, target
            archive.addfile(entry)
    image = prepare_image(str(write_archive(tmp_path / "image.tar", [blob.getvalue()])))
    assert [(path.name, path.read_text()) for path in outside.iterdir()] == [("existing", "unchanged")]
    inside = str(outside).lstrip("/")
    assert read_files(image) == {
        f"{inside}/one": "1", f"{inside}/two": "2", "link": str(outside), "up": f"{up}{outside}", "hard": "3",
        f"{inside}/existing": "3",
    }  # fmt: skip


def test_rejects_invalid_images(tmp_path: Path, cache: Path) -> None:
    def get_error(source: Path) -> str:
        with pytest.raises(ImageError) as exc_info:
            prepare_image(str(source))
        return str(exc_info.value).replace(f"{tmp_path}/", "")

    (tmp_path / "text.tar").write_text("no archive")
    (tmp_path / "empty").mkdir()
    assert (
        get_error(tmp_path / "none.tar") == "image none.tar not found; create one with: docker save NAME -o image.tar"
    )
    assert get_error(tmp_path / "text.tar").startswith("text.tar is not an image archive; ")
    assert get_error(tmp_path / "empty").startswith("invalid image empty: missing index.json; ")
    image = write_oci(tmp_path / "image", [BASE, CHANGES])
    blob = next(path for path in (image / "blobs/sha256").iterdir() if path.read_bytes()[:2] == GZIP_MAGIC)
    original = blob.read_bytes()
    for corrupt in (original[:-20], original[:40] + b"\0" + original[41:]):
        blob.write_bytes(corrupt)
        assert get_error(image).startswith("cannot unpack image to ")
        assert not [path for path in cache.iterdir() if path.is_dir()]
    blob.write_bytes(original)
    assert prepare_image(str(image)).root.is_dir()


def test_finds_orphaned_staging_directory(tmp_path: Path, cache: Path) -> None:
    image = prepare_image(str(write_oci(tmp_path / "image", [BASE])))
    staging = image.root.rename(image.root.with_suffix(".part"))
    assert f"directory {staging}" in [orphan.description for orphan in find_orphans()]
    with open(staging.with_suffix(".lock")) as lock:  # simulates an unpack in progress
        fcntl.flock(lock, fcntl.LOCK_EX)
        assert f"directory {staging}" not in [orphan.description for orphan in find_orphans()]
    next(orphan for orphan in find_orphans() if orphan.description == f"directory {staging}").remove()
    assert not staging.exists()
