"""Images made for tests: the files of `docker save`, old and new, from layers that a test describes."""

from __future__ import annotations

import gzip
import hashlib
import io
import json
import re
import shutil
import subprocess
import tarfile
from collections.abc import Mapping, Sequence
from pathlib import Path

Layer = bytes
DIGEST = "sha256:"


def layer(files: Mapping[str, bytes | str | None], folders: Sequence[str] = ()) -> Layer:
    """Return a layer's archive. A text is the target of a link, and None stands for a file that is hidden."""
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as archive:
        for name in folders:
            entry = tarfile.TarInfo(name)
            entry.type, entry.mode = tarfile.DIRTYPE, 0o555
            archive.addfile(entry)
        for name, content in files.items():
            folder, _, last = name.rpartition("/")
            entry = tarfile.TarInfo(name if content is not None else f"{folder}/.wh.{last}")
            entry.mode, entry.mtime = 0o555, 1_600_000_000
            if isinstance(content, str):
                entry.type, entry.linkname = tarfile.SYMTYPE, content
            entry.size = len(content) if isinstance(content, bytes) else 0
            archive.addfile(entry, io.BytesIO(content) if isinstance(content, bytes) else None)
    return packed.getvalue()


def programs(*names: str) -> dict[str, bytes]:
    """Return programs of this machine and the libraries that they need, by their paths."""
    found = {name: Path(shutil.which(name) or "") for name in names}
    return {f"/bin/{name}": file.read_bytes() for name, file in found.items()} | libraries(*found.values())


def libraries(*files: Path) -> dict[str, bytes]:
    """Return the libraries that programs and other libraries need, by their paths."""
    needed = subprocess.run(["ldd", *map(str, files)], capture_output=True, text=True, check=True).stdout
    return {path: Path(path).read_bytes() for path in re.findall(r"(/\S+) \(0x", needed)}


def folders(places: Mapping[str, Path]) -> Layer:
    """Return a layer with folders or files of this machine, by their paths in the image, without tests."""
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as archive:
        for name, place in places.items():
            archive.add(place, name, filter=lambda entry: None if entry.name.endswith("/tests") else entry)
    return packed.getvalue()


def write_oci(folder: Path, layers: Sequence[Layer], environment: Sequence[str] = ()) -> Path:
    """Write an image as a folder in the form of the Open Container Initiative, its layers compressed."""

    def blob(content: bytes) -> dict[str, object]:
        digest = hashlib.sha256(content).hexdigest()
        (folder / "blobs/sha256").mkdir(parents=True, exist_ok=True)
        (folder / "blobs/sha256" / digest).write_bytes(content)
        return {"digest": DIGEST + digest, "size": len(content)}

    packed = [blob(gzip.compress(each, 1, mtime=0)) for each in layers]
    manifest = {"config": blob(_configuration(layers, environment)), "layers": packed}
    (folder / "index.json").write_text(json.dumps({"manifests": [blob(json.dumps(manifest).encode())]}))
    return folder


def write_archive(place: Path, layers: Sequence[Layer], environment: Sequence[str] = ()) -> Path:
    """Write an image as `docker save` does."""
    files = {f"{number}/layer.tar": content for number, content in enumerate(layers)}
    manifest = [{"Config": "about.json", "Layers": list(files), "RepoTags": ["test:latest"]}]
    files |= {"about.json": _configuration(layers, environment), "manifest.json": json.dumps(manifest).encode()}
    place.write_bytes(layer(files))
    return place


def _configuration(layers: Sequence[Layer], environment: Sequence[str]) -> bytes:
    digests = [DIGEST + hashlib.sha256(each).hexdigest() for each in layers]
    about = {"os": "linux", "architecture": "amd64", "config": {"Env": list(environment)}}
    return json.dumps({**about, "rootfs": {"type": "layers", "diff_ids": digests}}).encode()
