"""Reader for `docker save` archives and OCI image layouts, as tar files or directories.

In the Docker format, `manifest.json` lists the image configuration and layers. In an OCI layout, `index.json`
references manifests by digest. Recent Docker versions write both.
"""

from __future__ import annotations

import hashlib
import json
import posixpath
import tarfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import IO, Any

from testbed.images.errors import ImageFault

DOCKER, OCI = "manifest.json", "index.json"
SYSTEM, PROCESSOR = "linux", "amd64"
"""Platform of the guests."""
HOW = "docker save NAME -o image.tar"


@dataclass(frozen=True)
class Description:
    """The relevant fields of an image configuration."""

    layers: tuple[str, ...]
    """DiffIDs (digests of the uncompressed layers), base layer first."""
    environment: Mapping[str, str]


class Files:
    """Uniform read access to the files in a tar archive or directory."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._archive = None if path.is_dir() else tarfile.open(path, "r:")  # noqa: SIM115 released by close()

    @cached_property
    def _members(self) -> dict[str, tarfile.TarInfo]:
        """Archive members by normalised name, since `tar -C dir .` prefixes every name with "./"."""
        return {_normalise(member.name): member for member in self._archive or ()}

    def open(self, name: str) -> IO[bytes]:
        """Open a file for reading.

        Raises:
            KeyError: If the file does not exist.
        """
        if self._archive is not None:
            file = self._archive.extractfile(self._members[_normalise(name)])  # follows links within the archive
        else:
            file = (self.path / name).open("rb") if (self.path / name).is_file() else None
        if file is None:
            raise KeyError(name)
        return file

    def json(self, name: str) -> Any:
        with self.open(name) as file:
            return json.load(file)

    def has(self, name: str) -> bool:
        try:
            self.open(name).close()
        except KeyError:
            return False
        return True

    def close(self) -> None:
        if self._archive is not None:
            self._archive.close()


def _normalise(name: str) -> str:
    return posixpath.normpath(name).lstrip("/")


@dataclass(frozen=True)
class Saved:
    """An open image archive or layout directory."""

    files: Files
    description: Description
    layers: Sequence[str]
    """File names of the layers, base layer first."""
    identity: str
    """Digest of the configuration, which is the image ID in Docker's classic image store."""

    def list_ids(self) -> list[str]:
        """Return the possible Docker IDs of the image. The containerd store uses a digest from the OCI index."""
        try:
            (descriptor,) = {entry["digest"] for entry in self.files.json(OCI)["manifests"]}
        except (KeyError, TypeError, ValueError):
            return [self.identity]
        return [self.identity, descriptor]


@contextmanager
def saved(path: Path) -> Iterator[Saved]:
    """Open an image archive or layout directory.

    Raises:
        ImageError: If the path is unreadable or does not contain exactly one valid image.
    """
    try:
        files = Files(path)
    except FileNotFoundError:
        raise ImageFault(f"image {path} not found; create one with: {HOW}") from None
    except OSError as error:
        raise ImageFault(f"cannot read image {path}: {error.strerror}") from None
    except tarfile.TarError:
        compressed = path.suffix in (".gz", ".tgz", ".zst", ".xz", ".bz2")
        hint = "decompress it first" if compressed else f"create one with: {HOW}"
        raise ImageFault(f"{path} is not an image archive; {hint}") from None
    try:
        try:
            image = _read_docker(files) if files.has(DOCKER) else _read_oci(files)
        except KeyError as key_error:
            raise ImageFault(f"invalid image {path}: missing {key_error.args[0]}; create one with: {HOW}") from None
        except (tarfile.TarError, EOFError, RecursionError) as error:
            raise ImageFault(f"{path} is truncated or corrupt ({error}); recreate it with: {HOW}") from None
        except OSError as error:
            raise ImageFault(f"cannot read image {path}: {error.strerror or error}") from None
        except (TypeError, ValueError, AttributeError) as error:
            raise ImageFault(f"invalid image {path}: {error}; create one with: {HOW}") from None
        yield image
    finally:
        files.close()


def described(
    name: object, os_name: str, arch: str, layers: Sequence[str], environment: Sequence[str] | None
) -> Description:
    """Build the configuration of image `name` from its raw fields.

    Raises:
        ImageError: If the image is for an unsupported platform.
    """
    if (os_name, arch) != (SYSTEM, PROCESSOR):
        raise ImageFault(f"image {name} has unsupported platform {os_name}/{arch}; use {SYSTEM}/{PROCESSOR}")
    pairs = (variable.partition("=") for variable in environment or ())
    return Description(tuple(layers), {name: value for name, _, value in pairs})


def _read_docker(files: Files) -> Saved:
    images = files.json(DOCKER)
    if len(images) != 1:
        names = ", ".join(tag for image in images for tag in image["RepoTags"] or ())
        raise ImageFault(f"{files.path} contains {len(images)} images ({names}); save only one")
    return _read_image(files, images[0]["Config"], images[0]["Layers"])


def _read_oci(files: Files) -> Saved:
    manifests = {_locate_blob(entry): entry for entry in _find_manifests(files, files.json(OCI))}
    if len(manifests) != 1:
        raise ImageFault(f"{files.path} contains {len(manifests)} images for {SYSTEM}/{PROCESSOR}; save only one")
    manifest = files.json(next(iter(manifests)))
    return _read_image(files, _locate_blob(manifest["config"]), [_locate_blob(layer) for layer in manifest["layers"]])


def _find_manifests(files: Files, index: Any) -> Iterator[Any]:
    """Yield the manifest descriptors for the guest platform, recursing into nested indexes."""
    for entry in index["manifests"]:
        platform = entry.get("platform") or {"os": SYSTEM, "architecture": PROCESSOR}
        if (platform["os"], platform["architecture"]) != (SYSTEM, PROCESSOR) or not files.has(_locate_blob(entry)):
            continue  # a multi-platform index may reference blobs that were not saved
        content = files.json(_locate_blob(entry))
        if "manifests" in content:
            yield from _find_manifests(files, content)
        else:
            yield entry


def _locate_blob(descriptor: Any) -> str:
    return f"blobs/{descriptor['digest'].replace(':', '/')}"


def _read_image(files: Files, config_name: str, layers: Sequence[str]) -> Saved:
    with files.open(config_name) as file:
        raw = file.read()
    content = json.loads(raw)
    environment = (content.get("config") or {}).get("Env")
    digests = content["rootfs"]["diff_ids"]
    config = described(files.path, content["os"], content["architecture"], digests, environment)
    if len(config.layers) != len(layers):
        raise ValueError(f"expected {len(config.layers)} layers, got {len(layers)}")
    for name in layers:
        files.open(name).close()  # detects truncation at a member boundary
    return Saved(files, config, layers, f"sha256:{hashlib.sha256(raw).hexdigest()}")
