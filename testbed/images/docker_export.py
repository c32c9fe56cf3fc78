"""Images of the Docker daemon, if one answers here."""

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
"""seconds; some versions begin to answer only when they have collected the whole image."""


@contextmanager
def asked(name: str) -> Iterator[Any]:
    """Ask the daemon for an image. ImageFault if there is no daemon, or no such image."""
    elsewhere = f"where there is one, write it to a file with `docker save {name} -o image.tar`, and name ./image.tar"
    try:
        client = docker.from_env(timeout=TIMEOUT)
    except (docker.errors.DockerException, OSError):
        raise ImageFault(f"the image {name} is not to be had, as no Docker daemon answers here; {elsewhere}") from None
    try:
        yield client.images.get(name)
    except docker.errors.ImageNotFound:
        remedy = f"get it with `docker pull {name}`; a file needs its path, like ./image.tar"
        raise ImageFault(f"the Docker daemon has no image {name}; {remedy}") from None
    except (docker.errors.DockerException, OSError) as error:
        raise ImageFault(f"the Docker daemon does not hand out the image {name} ({error}); {elsewhere}") from None
    finally:
        client.close()


def description_of(name: str, image: Any) -> Description:
    about = image.attrs
    return described(name, about["Os"], about["Architecture"], about["RootFS"]["Layers"], about["Config"].get("Env"))


@contextmanager
def handed_out(image: Any, progress: Progress) -> Iterator[Saved]:
    """Save an image to a file without a name, which is gone after the body."""
    with tempfile.TemporaryFile(dir=images_folder()) as archive:
        for part in image.save():
            archive.write(part)
            progress(min(1.0, archive.tell() / max(1, image.attrs["Size"])))
        archive.flush()
        with saved(Path(f"/proc/self/fd/{archive.fileno()}")) as found:
            yield found


def handed_in(path: str) -> str:
    """Return the daemon's ID of an image that is saved in a file, after loading it unless the daemon has it already."""
    with saved(Path(path)) as found:
        candidates = found.list_ids()
    if Path(path).is_dir():
        raise ImageFault(f"{path} is a folder, and a Docker daemon reads files; write one with: {HOW}")
    try:
        with closing(docker.from_env(timeout=TIMEOUT)) as client:
            for candidate in candidates:
                with suppress(docker.errors.NotFound):
                    return str(client.images.get(candidate).id)
            with open(path, "rb") as archive:
                loaded = client.images.load(archive)
    except (docker.errors.DockerException, OSError) as error:
        raise ImageFault(
            f"the Docker daemon cannot load {path} ({error}); check it with: docker load -i {path}"
        ) from None
    if not loaded:
        raise ImageFault(f"the Docker daemon found no image in {path}; write one with: {HOW}")
    return str(loaded[0].id)
