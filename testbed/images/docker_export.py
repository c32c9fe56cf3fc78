"""Image export from and import into the Docker daemon."""

from __future__ import annotations

import tempfile
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import Any

import docker

from testbed.images.archive import HOW, Description, Saved, described, saved
from testbed.images.cache import Progress, images_folder
from testbed.images.errors import ImageFault

TIMEOUT = 600
"""API timeout in seconds. Some Docker versions respond only after assembling the entire image."""


@contextmanager
def asked(name: str) -> Iterator[Any]:
    """Look up an image in the Docker daemon.

    Raises:
        ImageError: If the daemon is unreachable or does not have the image.
    """
    save_hint = f"run `docker save {name} -o image.tar` on a machine with Docker and use ./image.tar"
    try:
        client = docker.from_env(timeout=TIMEOUT)
    except (docker.errors.DockerException, OSError):
        raise ImageFault(f"cannot get image {name}: the Docker daemon is unreachable; {save_hint}") from None
    try:
        yield client.images.get(name)
    except docker.errors.ImageNotFound:
        pull_hint = f"run `docker pull {name}`, or specify an archive by path, such as ./image.tar"
        raise ImageFault(f"the Docker daemon has no image {name}; {pull_hint}") from None
    except (docker.errors.DockerException, OSError) as error:
        raise ImageFault(f"the Docker daemon cannot export image {name} ({error}); {save_hint}") from None
    finally:
        client.close()


def description_of(name: str, image: Any) -> Description:
    """Return the configuration of a Docker SDK image."""
    attrs = image.attrs
    return described(name, attrs["Os"], attrs["Architecture"], attrs["RootFS"]["Layers"], attrs["Config"].get("Env"))


@contextmanager
def handed_out(image: Any, progress: Progress) -> Iterator[Saved]:
    """Export an image to an anonymous temporary file and open it as an archive."""
    with tempfile.TemporaryFile(dir=images_folder()) as file:
        for chunk in image.save():
            file.write(chunk)
            progress(min(1.0, file.tell() / max(1, image.attrs["Size"])))
        file.flush()
        with saved(Path(f"/proc/self/fd/{file.fileno()}")) as archive:
            yield archive


def handed_in(path: str) -> str:
    """Load an image archive into the daemon, unless already present, and return the image ID."""
    with saved(Path(path)) as archive:
        candidates = archive.list_ids()
    if Path(path).is_dir():
        raise ImageFault(f"{path} is a directory, but Docker requires an archive; create one with: {HOW}")
    try:
        with closing(docker.from_env(timeout=TIMEOUT)) as client:
            for candidate in candidates:
                with suppress(docker.errors.NotFound):
                    return str(client.images.get(candidate).id)
            with open(path, "rb") as file:
                loaded = client.images.load(file)
    except (docker.errors.DockerException, OSError) as error:
        hint = f"check it with: docker load -i {path}"
        raise ImageFault(f"the Docker daemon cannot load {path} ({error}); {hint}") from None
    if not loaded:
        raise ImageFault(f"the Docker daemon found no image in {path}; create one with: {HOW}")
    return str(loaded[0].id)
