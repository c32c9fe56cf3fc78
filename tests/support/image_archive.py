"""Builders for container images in the `docker save` and OCI formats."""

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
DIGEST_PREFIX = "sha256:"


def build_layer(files: Mapping[str, bytes | str | None], directories: Sequence[str] = ()) -> Layer:
    """Build a layer tarball. A bytes value creates a file, a string a symlink, and None a whiteout."""
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for name in directories:
            entry = tarfile.TarInfo(name)
            entry.type, entry.mode = tarfile.DIRTYPE, 0o555
            archive.addfile(entry)
        for name, content in files.items():
            directory, _, basename = name.rpartition("/")
            entry = tarfile.TarInfo(name if content is not None else f"{directory}/.wh.{basename}")
            entry.mode, entry.mtime = 0o555, 1_600_000_000
            if isinstance(content, str):
                entry.type, entry.linkname = tarfile.SYMTYPE, content
            entry.size = len(content) if isinstance(content, bytes) else 0
            archive.addfile(entry, io.BytesIO(content) if isinstance(content, bytes) else None)
    return buffer.getvalue()


def read_executables(*names: str) -> dict[str, bytes]:
    """Read host executables and their shared libraries, keyed by path in the image."""
    paths = {name: Path(shutil.which(name) or "") for name in names}
    return {f"/bin/{name}": file.read_bytes() for name, file in paths.items()} | read_libraries(*paths.values())


def read_libraries(*files: Path) -> dict[str, bytes]:
    """Read the shared libraries that `files` depend on, keyed by path."""
    output = subprocess.run(["ldd", *map(str, files)], capture_output=True, text=True, check=True).stdout
    return {path: Path(path).read_bytes() for path in re.findall(r"(/\S+) \(0x", output)}


def build_host_layer(sources: Mapping[str, Path]) -> Layer:
    """Build a layer from a mapping of image paths to host paths, excluding `tests` directories."""
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for name, path in sources.items():
            archive.add(path, name, filter=lambda entry: None if entry.name.endswith("/tests") else entry)
    return buffer.getvalue()


def write_oci(directory: Path, layers: Sequence[Layer], environment: Sequence[str] = ()) -> Path:
    """Write an OCI image layout with compressed layers."""

    def write_blob(content: bytes) -> dict[str, object]:
        digest = hashlib.sha256(content).hexdigest()
        (directory / "blobs/sha256").mkdir(parents=True, exist_ok=True)
        (directory / "blobs/sha256" / digest).write_bytes(content)
        return {"digest": DIGEST_PREFIX + digest, "size": len(content)}

    descriptors = [write_blob(gzip.compress(tarball, 1, mtime=0)) for tarball in layers]
    manifest = {"config": write_blob(_build_config(layers, environment)), "layers": descriptors}
    (directory / "index.json").write_text(json.dumps({"manifests": [write_blob(json.dumps(manifest).encode())]}))
    return directory


def write_archive(path: Path, layers: Sequence[Layer], environment: Sequence[str] = ()) -> Path:
    """Write an image archive in the `docker save` format."""
    files = {f"{index}/layer.tar": content for index, content in enumerate(layers)}
    manifest = [{"Config": "about.json", "Layers": list(files), "RepoTags": ["test:latest"]}]
    files |= {"about.json": _build_config(layers, environment), "manifest.json": json.dumps(manifest).encode()}
    path.write_bytes(build_layer(files))
    return path


def _build_config(layers: Sequence[Layer], environment: Sequence[str]) -> bytes:
    digests = [DIGEST_PREFIX + hashlib.sha256(tarball).hexdigest() for tarball in layers]
    config = {"os": "linux", "architecture": "amd64", "config": {"Env": list(environment)}}
    return json.dumps({**config, "rootfs": {"type": "layers", "diff_ids": digests}}).encode()
