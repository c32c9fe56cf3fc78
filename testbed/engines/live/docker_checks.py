"""What workers in Docker containers need: the Python package, a daemon that answers, the images."""

from __future__ import annotations

import errno
import importlib
import os
import re
import shutil
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from testbed.engines.host.checks import Need, as_root
from testbed.engines.host.dependencies import install

IMAGE = "wan-testbed"
"""The project's own image, built from its Dockerfile."""
TIMEOUT = 5
"""seconds for the daemon to answer."""


def docker_needs(images: Sequence[str], optional: bool = False) -> list[Need]:
    """Return what containers with these images need, up to the first unmet need, as each needs the one before."""
    what = "the Python package docker, for workers in containers"
    try:
        docker: Any = importlib.import_module("docker")
    except ImportError as error:
        return [Need(what, False, str(error), install("docker"), optional)]
    needs = [Need(what, True, docker.__version__, "", optional)]
    what = "a Docker daemon, for workers in containers"
    try:
        client = docker.from_env(timeout=TIMEOUT)
        needs.append(Need(what, True, client.version()["Version"], "", optional))
    except (docker.errors.DockerException, OSError) as error:
        # the system's message is buried in those of several libraries
        inner = re.search(r"(?:Error\(\d+, '|\[Errno \d+\] )([\w ]+)", str(error))
        why = inner[1] if inner else str(error)
        return [*needs, Need(what, False, f"no answer: {why}", _daemon_remedy(why), optional)]
    try:
        return needs + [_image(docker, client, image, optional) for image in images]
    finally:
        client.close()


def _daemon_remedy(why: str) -> str:
    """Return the command or step that makes the daemon answer."""
    if why == os.strerror(errno.EACCES):
        return as_root("usermod --append --groups docker $USER") + ", then log in again"
    if "DOCKER_HOST" in os.environ:
        return f"correct or unset DOCKER_HOST, which is {os.environ['DOCKER_HOST']}"
    if shutil.which("dockerd") is None:
        return as_root("apt-get install docker.io")
    return as_root("systemctl start docker" if Path("/run/systemd/system").is_dir() else "dockerd &")


def _image(docker: Any, client: Any, image: str, optional: bool) -> Need:
    what = f"the image {image}, for workers in containers"
    try:
        if image.startswith("/"):
            from testbed.images.docker_export import handed_in  # which needs docker

            return Need(what, True, handed_in(image), "", optional)
        return Need(what, True, client.images.get(image).short_id, "", optional)
    except docker.errors.ImageNotFound:
        remedy = f"docker build --tag {IMAGE} ." if image == IMAGE else f"docker pull {image}"
        return Need(what, False, "not found", remedy, optional)
