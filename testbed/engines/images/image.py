"""Resolution of image references to unpacked root filesystems."""

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from testbed.engines.images.archive import ImageConfig, open_archive
from testbed.engines.images.cache import ProgressCallback, get_rootfs_path, unpack

DEFAULT_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
"""Docker's default PATH for images that do not set one."""


@dataclass(frozen=True)
class Image:
    """An unpacked image."""

    name: str
    root: Path
    environment: Mapping[str, str]


def prepare_image(name: str, progress: ProgressCallback = lambda done: None) -> Image:
    """Return an image from the cache, unpacking it first if necessary.

    Args:
        name: Absolute path of an archive or layout directory, or a Docker image name.
        progress: Callback that receives the completed fraction.

    Raises:
        ImageError: If the image cannot be found or unpacked.
    """
    if name.startswith("/"):
        with open_archive(Path(name)) as image:
            if not get_rootfs_path(image.config.diff_ids).is_dir():
                unpack(image, name, progress)
            return _make_image(name, image.config)
    from testbed.engines.images.docker_export import export_image, get_image_config, open_docker_image

    with open_docker_image(name) as docker_image:
        config = get_image_config(name, docker_image)
        if not get_rootfs_path(config.diff_ids).is_dir():
            with export_image(docker_image, lambda done: progress(done / 2)) as image:
                unpack(image, name, lambda done: progress((1 + done) / 2))
        return _make_image(name, config)


def _make_image(name: str, config: ImageConfig) -> Image:
    return Image(name, get_rootfs_path(config.diff_ids), {"PATH": DEFAULT_PATH, **config.environment})
