"""Find the image that an experiment file names, and unpack it: `unpacked("./pytorch.tar")`."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from testbed.images.archive import Description, saved
from testbed.images.cache import Progress, root_of, unpack

PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
"""of an image that sets none, as with Docker."""


@dataclass(frozen=True)
class Image:
    """An unpacked image."""

    name: str
    root: Path
    environment: Mapping[str, str]


def unpacked(name: str, progress: Progress = lambda done: None) -> Image:
    """Return an image, which is unpacked if it is not there yet; ImageFault if it cannot be had.

    `name` is the absolute path of an archive or a folder, or the image's name in the Docker daemon.
    """
    if name.startswith("/"):
        with saved(Path(name)) as image:
            if not root_of(image.description.layers).is_dir():
                unpack(image, name, progress)
            return _image(name, image.description)
    from testbed.images.docker_export import asked, description_of, handed_out

    with asked(name) as found:
        description = description_of(name, found)
        if not root_of(description.layers).is_dir():
            with handed_out(found, lambda done: progress(done / 2)) as image:
                unpack(image, name, lambda done: progress((1 + done) / 2))
        return _image(name, description)


def _image(name: str, description: Description) -> Image:
    return Image(name, root_of(description.layers), {"PATH": PATH, **description.environment})
