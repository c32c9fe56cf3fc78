"""Reader for `docker save` archives and OCI image layouts, as tar files or directories.

In the Docker format, `manifest.json` lists the image configuration and layers. In an OCI layout, `index.json`
references manifests by digest. Recent Docker versions write both.
"""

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

from testbed.engines.images.errors import ImageError

DOCKER_MANIFEST, OCI_INDEX = "manifest.json", "index.json"
GUEST_OS, GUEST_ARCH = "linux", "amd64"
"""Platform of the guests."""
_IMAGE_TYPES = (
    "application/vnd.oci.image.index.v1+json", "application/vnd.docker.distribution.manifest.list.v2+json",
    "application/vnd.oci.image.manifest.v1+json", "application/vnd.docker.distribution.manifest.v2+json",
    "application/vnd.oci.image.config.v1+json", "application/vnd.docker.container.image.v1+json", None,
)  # fmt: skip
"""Media types of an image's index, manifest and configuration. Others, such as those of signatures, are ignored."""
SAVE_COMMAND = "docker save NAME -o image.tar"
_SAVE_HINT = f"create one with: {SAVE_COMMAND}"


@dataclass(frozen=True)
class ImageConfig:
    """The relevant fields of an image configuration."""

    diff_ids: tuple[str, ...]
    """DiffIDs (digests of the uncompressed layers), base layer first."""
    environment: Mapping[str, str]


class ArchiveReader:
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

    def read_json(self, name: str) -> Any:
        with self.open(name) as file:
            return json.load(file)

    def exists(self, name: str) -> bool:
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
class ImageArchive:
    """An open image archive or layout directory."""

    files: ArchiveReader
    config: ImageConfig
    layers: Sequence[str]
    """File names of the layers, base layer first."""
    image_id: str
    """Digest of the configuration, which is the image ID in Docker's classic image store."""

    def list_ids(self) -> list[str]:
        """Return the possible Docker IDs of the image. The containerd store uses a digest from the OCI index."""
        try:
            (descriptor,) = {entry["digest"] for entry in self.files.read_json(OCI_INDEX)["manifests"]}
        except KeyError, TypeError, ValueError:
            return [self.image_id]
        return [self.image_id, descriptor]


@contextmanager
def open_archive(path: Path) -> Iterator[ImageArchive]:
    """Open an image archive or layout directory.

    Raises:
        ImageError: If the path is unreadable or does not contain exactly one valid image.
    """
    try:
        files = ArchiveReader(path)
    except FileNotFoundError:
        raise ImageError(f"image {path} not found; {_SAVE_HINT}") from None
    except OSError as error:
        raise ImageError(f"cannot read image {path}: {error.strerror}") from None
    except tarfile.TarError:
        compressed = path.suffix in (".gz", ".tgz", ".zst", ".xz", ".bz2")
        hint = "decompress it first" if compressed else _SAVE_HINT
        raise ImageError(f"{path} is not an image archive; {hint}") from None
    try:
        try:
            image = _read_docker(files) if files.exists(DOCKER_MANIFEST) else _read_oci(files)
        except KeyError as error:
            raise ImageError(f"invalid image {path}: missing {error.args[0]}; {_SAVE_HINT}") from None
        except (tarfile.TarError, EOFError, RecursionError) as error:
            raise ImageError(f"{path} is truncated or corrupt ({error}); recreate it with: {SAVE_COMMAND}") from None
        except OSError as error:
            raise ImageError(f"cannot read image {path}: {error.strerror or error}") from None
        except (TypeError, ValueError, AttributeError) as error:
            raise ImageError(f"invalid image {path}: {error}; {_SAVE_HINT}") from None
        yield image
    finally:
        files.close()


def parse_config(
    name: object, os_name: str, arch: str, layers: Sequence[str], environment: Sequence[str] | None
) -> ImageConfig:
    """Build the configuration of image `name` from its raw fields.

    Raises:
        ImageError: If the image is for an unsupported platform.
    """
    if (os_name, arch) != (GUEST_OS, GUEST_ARCH):
        raise ImageError(f"image {name} has unsupported platform {os_name}/{arch}; use {GUEST_OS}/{GUEST_ARCH}")
    pairs = (variable.partition("=") for variable in environment or ())
    return ImageConfig(tuple(layers), {name: value for name, _, value in pairs})


def _read_docker(files: ArchiveReader) -> ImageArchive:
    images = files.read_json(DOCKER_MANIFEST)
    if len(images) != 1:
        names = ", ".join(tag for image in images for tag in image["RepoTags"] or ())
        raise ImageError(f"{files.path} contains {len(images)} images ({names}); save only one")
    return _read_image(files, images[0]["Config"], images[0]["Layers"])


def _read_oci(files: ArchiveReader) -> ImageArchive:
    """Read the layout's only image. Of its copies, the first is used, and of its variants, the most basic."""
    by_variant: dict[str, list[Any]] = {}
    for entry in sorted(files.read_json(OCI_INDEX)["manifests"], key=_get_variant):
        if manifest := _find_manifest(files, entry):
            by_variant.setdefault(_get_variant(entry), []).append(manifest)
    manifests = next(iter(by_variant.values()), [])
    count = len({manifest["config"]["digest"] for manifest in manifests})
    if count != 1:
        raise ImageError(f"{files.path} contains {count} images for {GUEST_OS}/{GUEST_ARCH}; save only one")
    manifest = manifests[0]
    return _read_image(files, _locate_blob(manifest["config"]), [_locate_blob(layer) for layer in manifest["layers"]])


def _get_variant(entry: Any) -> str:
    """Return the level of x86-64 that an entry of an index needs. Not every processor has those above v1."""
    return str((entry.get("platform") or {}).get("variant") or "v1")


def _find_manifest(files: ArchiveReader, entry: Any) -> Any:
    """Return the first image manifest for the guest platform that an entry of an index leads to, or None."""
    platform = entry.get("platform") or {"os": GUEST_OS, "architecture": GUEST_ARCH}
    if (platform["os"], platform["architecture"]) != (GUEST_OS, GUEST_ARCH):
        return None
    if entry.get("mediaType") not in _IMAGE_TYPES:
        return None
    if not files.exists(_locate_blob(entry)):  # a multi-platform index may reference blobs that were not saved
        return None
    content = files.read_json(_locate_blob(entry))
    if "manifests" in content:
        entries = sorted(content["manifests"], key=_get_variant)
        return next(filter(None, (_find_manifest(files, nested) for nested in entries)), None)
    return content if content["config"].get("mediaType") in _IMAGE_TYPES else None


def _locate_blob(descriptor: Any) -> str:
    return f"blobs/{descriptor['digest'].replace(':', '/')}"


def _read_image(files: ArchiveReader, config_name: str, layers: Sequence[str]) -> ImageArchive:
    with files.open(config_name) as file:
        raw = file.read()
    content = json.loads(raw)
    environment = (content.get("config") or {}).get("Env")
    digests = content["rootfs"]["diff_ids"]
    config = parse_config(files.path, content["os"], content["architecture"], digests, environment)
    if len(config.diff_ids) != len(layers):
        raise ValueError(f"expected {len(config.diff_ids)} layers, got {len(layers)}")
    for name in layers:
        files.open(name).close()  # detects truncation at a member boundary
    return ImageArchive(files, config, layers, f"sha256:{hashlib.sha256(raw).hexdigest()}")
