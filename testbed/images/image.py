"""Resolution of image references to unpacked root filesystems."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from testbed.images.archive import Description, saved
from testbed.images.cache import Progress, root_of, unpack

PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
"""Docker's default PATH for images that do not set one."""


@dataclass(frozen=True)
class Image:
    """An unpacked image."""

    name: str
    root: Path
    environment: Mapping[str, str]


def unpacked(name: str, progress: Progress = lambda done: None) -> Image:
    """Return an image from the cache, unpacking it first if necessary.

    Args:
        name: Absolute path of an archive or layout directory, or a Docker image name.
        progress: Callback that receives the completed fraction.

    Raises:
        ImageError: If the image cannot be found or unpacked.
    """
    if name.startswith("/"):
        with saved(Path(name)) as image:
            if not root_of(image.description.layers).is_dir():
                unpack(image, name, progress)
            return _make_image(name, image.description)
    from testbed.images.docker_export import asked, description_of, handed_out

    with asked(name) as docker_image:
        config = description_of(name, docker_image)
        if not root_of(config.layers).is_dir():
            with handed_out(docker_image, lambda done: progress(done / 2)) as image:
                unpack(image, name, lambda done: progress((1 + done) / 2))
        return _make_image(name, config)


def _make_image(name: str, config: Description) -> Image:
    return Image(name, root_of(config.layers), {"PATH": PATH, **config.environment})
