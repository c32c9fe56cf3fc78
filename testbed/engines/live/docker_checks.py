"""Host checks for Docker workers: the Python SDK, the daemon and the images."""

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
"""Name of the image built from the project's Dockerfile."""
TIMEOUT = 5
"""Timeout of Docker API calls, in seconds."""


def docker_needs(images: Sequence[str], optional: bool = False) -> list[Need]:
    """Check the SDK, the daemon and the images, skipping checks whose prerequisite failed."""
    label = "Docker SDK for Python, for workers in containers"
    try:
        docker: Any = importlib.import_module("docker")
    except ImportError as error:
        return [Need(label, False, str(error), install("docker"), optional)]
    checks = [Need(label, True, docker.__version__, "", optional)]
    label = "Docker daemon, for workers in containers"
    try:
        client = docker.from_env(timeout=TIMEOUT)
        checks.append(Need(label, True, client.version()["Version"], "", optional))
    except (docker.errors.DockerException, OSError) as error:
        # Extract the OS error from the nested messages of several libraries.
        match = re.search(r"(?:Error\(\d+, '|\[Errno \d+\] )([\w ]+)", str(error))
        cause = match[1] if match else str(error)
        return [*checks, Need(label, False, f"cannot connect: {cause}", _suggest_daemon_fix(cause), optional)]
    try:
        return checks + [_check_image(docker, client, image, optional) for image in images]
    finally:
        client.close()


def _suggest_daemon_fix(cause: str) -> str:
    """Return the fix for a connection error."""
    if cause == os.strerror(errno.EACCES):
        return as_root("usermod --append --groups docker $USER") + ", then log in again"
    if "DOCKER_HOST" in os.environ:
        return f"correct or unset DOCKER_HOST, which is {os.environ['DOCKER_HOST']}"
    if shutil.which("dockerd") is None:
        return as_root("apt-get install docker.io")
    return as_root("systemctl start docker" if Path("/run/systemd/system").is_dir() else "dockerd &")


def _check_image(docker: Any, client: Any, image: str, optional: bool) -> Need:
    label = f"image {image}, for workers in containers"
    try:
        if image.startswith("/"):
            from testbed.images.docker_export import handed_in  # requires the Docker SDK

            return Need(label, True, handed_in(image), "", optional)
        return Need(label, True, client.images.get(image).short_id, "", optional)
    except docker.errors.ImageNotFound:
        hint = f"docker build --tag {IMAGE} ." if image == IMAGE else f"docker pull {image}"
        return Need(label, False, "not found", hint, optional)
