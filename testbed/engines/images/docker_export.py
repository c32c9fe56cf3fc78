"""Image export from and import into the Docker daemon."""

import tempfile
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import Any

import docker

from testbed.engines.images.archive import SAVE_COMMAND, ImageArchive, ImageConfig, open_archive, parse_config
from testbed.engines.images.cache import ProgressCallback, get_images_dir
from testbed.engines.images.errors import ImageError

TIMEOUT = 600
"""API timeout in seconds. Some Docker versions respond only after assembling the entire image."""


@contextmanager
def open_docker_image(name: str) -> Iterator[Any]:
    """Look up an image in the Docker daemon.

    Raises:
        ImageError: If the daemon is unreachable or does not have the image.
    """
    save_hint = f"run `docker save {name} -o image.tar` on a machine with Docker and use ./image.tar"
    try:
        client = docker.from_env(timeout=TIMEOUT)
    except docker.errors.DockerException, OSError:
        raise ImageError(f"cannot get image {name}: the Docker daemon is unreachable; {save_hint}") from None
    try:
        yield client.images.get(name)
    except docker.errors.ImageNotFound:
        pull_hint = f"run `docker pull {name}`, or specify an archive by path, such as ./image.tar"
        raise ImageError(f"the Docker daemon has no image {name}; {pull_hint}") from None
    except (docker.errors.DockerException, OSError) as error:
        raise ImageError(f"the Docker daemon cannot export image {name} ({error}); {save_hint}") from None
    finally:
        client.close()


def get_image_config(name: str, image: Any) -> ImageConfig:
    """Return the configuration of a Docker SDK image."""
    attrs = image.attrs
    return parse_config(name, attrs["Os"], attrs["Architecture"], attrs["RootFS"]["Layers"], attrs["Config"].get("Env"))


@contextmanager
def export_image(image: Any, progress: ProgressCallback) -> Iterator[ImageArchive]:
    """Export an image to an anonymous temporary file and open it as an archive."""
    with tempfile.TemporaryFile(dir=get_images_dir()) as file:
        for chunk in image.save():
            file.write(chunk)
            progress(min(1.0, file.tell() / max(1, image.attrs["Size"])))
        file.flush()
        with open_archive(Path(f"/proc/self/fd/{file.fileno()}")) as archive:
            yield archive


def import_image(path: str) -> str:
    """Load an image archive into the daemon, unless already present, and return the image ID."""
    with open_archive(Path(path)) as archive:
        candidates = archive.list_ids()
    if Path(path).is_dir():
        raise ImageError(f"{path} is a directory, but Docker requires an archive; create one with: {SAVE_COMMAND}")
    try:
        with closing(docker.from_env(timeout=TIMEOUT)) as client:
            for candidate in candidates:
                with suppress(docker.errors.NotFound):
                    return str(client.images.get(candidate).id)
            with open(path, "rb") as file:
                images = client.images.load(file)
    except (docker.errors.DockerException, OSError) as error:
        hint = f"check it with: docker load -i {path}"
        raise ImageError(f"the Docker daemon cannot load {path} ({error}); {hint}") from None
    if not images:
        raise ImageError(f"the Docker daemon found no image in {path}; create one with: {SAVE_COMMAND}")
    return str(images[0].id)
