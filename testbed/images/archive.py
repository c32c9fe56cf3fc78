"""An image as `docker save` and OCI tools write it: an archive, or a folder with the same files.

They come in two forms. In Docker's, `manifest.json` names an image's configuration and its layers. In that of the Open
Container Initiative, `index.json` leads to them by their digests. Newer versions of Docker write both.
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
"""of the guests."""
HOW = "docker save NAME -o image.tar"


@dataclass(frozen=True)
class Description:
    """What an image's configuration says."""

    layers: tuple[str, ...]
    """Digests of the layers' archives before they were compressed, the lowest first."""
    environment: Mapping[str, str]


class Files:
    """The files of an archive or a folder."""

    def __init__(self, place: Path) -> None:
        self.place = place
        self._archive = None if place.is_dir() else tarfile.open(place, "r:")  # noqa: SIM115 `close` closes it

    @cached_property
    def _members(self) -> dict[str, tarfile.TarInfo]:
        """The archive's members by normalised name: `tar -C folder .` prefixes every name with "./"."""
        return {_normalise(member.name): member for member in self._archive or ()}

    def open(self, name: str) -> IO[bytes]:
        """Open a file. KeyError if there is none."""
        if self._archive is not None:
            found = self._archive.extractfile(self._members[_normalise(name)])  # follows links within the archive
        else:
            found = (self.place / name).open("rb") if (self.place / name).is_file() else None
        if found is None:
            raise KeyError(name)
        return found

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
    """An image in files."""

    files: Files
    description: Description
    layers: Sequence[str]
    """Names of the layers' files, the lowest first."""
    identity: str
    """The digest of its configuration, which is its ID in Docker's classic image store."""

    def list_ids(self) -> list[str]:
        """Return the IDs that a daemon may know the image by. The containerd store uses a digest from the OCI index."""
        try:
            (descriptor,) = {entry["digest"] for entry in self.files.json(OCI)["manifests"]}
        except (KeyError, TypeError, ValueError):
            return [self.identity]
        return [self.identity, descriptor]


@contextmanager
def saved(place: Path) -> Iterator[Saved]:
    """Open an archive or a folder that holds one image; ImageFault if it does not."""
    try:
        files = Files(place)
    except FileNotFoundError:
        raise ImageFault(f"there is no image {place}; write one with: {HOW}") from None
    except OSError as error:
        raise ImageFault(f"the image {place} cannot be read: {error.strerror}") from None
    except tarfile.TarError:
        packed = place.suffix in (".gz", ".tgz", ".zst", ".xz", ".bz2")
        remedy = "decompress it first" if packed else f"write one with: {HOW}"
        raise ImageFault(f"{place} is no archive of an image; {remedy}") from None
    try:
        try:
            found = _of_docker(files) if files.has(DOCKER) else _of_oci(files)
        except KeyError as missing:
            raise ImageFault(f"{place} is no whole image: it has no {missing.args[0]}; write one with: {HOW}") from None
        except (tarfile.TarError, EOFError, RecursionError) as error:
            raise ImageFault(f"{place} is truncated or damaged ({error}); write it again with: {HOW}") from None
        except OSError as error:
            raise ImageFault(f"the image {place} cannot be read: {error.strerror or error}") from None
        except (TypeError, ValueError, AttributeError) as error:
            raise ImageFault(f"{place} is no whole image: {error}; write one with: {HOW}") from None
        yield found
    finally:
        files.close()


def described(
    name: object, system: str, processor: str, layers: Sequence[str], environment: Sequence[str] | None
) -> Description:
    """Return what the configuration of the image `name` says; ImageFault if guests cannot run it."""
    if (system, processor) != (SYSTEM, PROCESSOR):
        raise ImageFault(f"the image {name} is for {system} on {processor}; get the one for {SYSTEM}/{PROCESSOR}")
    pairs = (variable.partition("=") for variable in environment or ())
    return Description(tuple(layers), {name: value for name, _, value in pairs})


def _of_docker(files: Files) -> Saved:
    images = files.json(DOCKER)
    if len(images) != 1:
        names = ", ".join(tag for image in images for tag in image["RepoTags"] or ())
        raise ImageFault(f"{files.place} holds {len(images)} images ({names}); save one alone")
    return _configured(files, images[0]["Config"], images[0]["Layers"])


def _of_oci(files: Files) -> Saved:
    found = {_blob(each): each for each in _manifests(files, files.json(OCI))}
    if len(found) != 1:
        raise ImageFault(f"{files.place} holds {len(found)} images for {SYSTEM}/{PROCESSOR}; save one alone")
    manifest = files.json(next(iter(found)))
    return _configured(files, _blob(manifest["config"]), [_blob(layer) for layer in manifest["layers"]])


def _manifests(files: Files, index: Any) -> Iterator[Any]:
    """Yield the descriptors of all images that guests may run. An index may lead to others."""
    for entry in index["manifests"]:
        platform = entry.get("platform") or {"os": SYSTEM, "architecture": PROCESSOR}
        if (platform["os"], platform["architecture"]) != (SYSTEM, PROCESSOR) or not files.has(_blob(entry)):
            continue  # of the images for several processors, only one may have been saved
        content = files.json(_blob(entry))
        if "manifests" in content:
            yield from _manifests(files, content)
        else:
            yield entry


def _blob(descriptor: Any) -> str:
    return f"blobs/{descriptor['digest'].replace(':', '/')}"


def _configured(files: Files, configuration: str, layers: Sequence[str]) -> Saved:
    with files.open(configuration) as file:
        written = file.read()
    content = json.loads(written)
    environment = (content.get("config") or {}).get("Env")
    digests = content["rootfs"]["diff_ids"]
    description = described(files.place, content["os"], content["architecture"], digests, environment)
    if len(description.layers) != len(layers):
        raise ValueError(f"{len(layers)} layers instead of {len(description.layers)}")
    for name in layers:
        files.open(name).close()  # an archive may end between two members
    return Saved(files, description, layers, f"sha256:{hashlib.sha256(written).hexdigest()}")
