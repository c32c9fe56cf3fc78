"""Host checks for Docker workers: the Python SDK, the daemon and the images."""

import errno
import importlib
import os
import re
import shutil
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from testbed.system.checks import Check, add_sudo
from testbed.system.dependencies import format_install_command

IMAGE = "wan-testbed"
"""Name of the image built from the project's Dockerfile."""
TIMEOUT = 5
"""Timeout of Docker API calls, in seconds."""


def check_docker(images: Sequence[str], optional: bool = False) -> list[Check]:
    """Check the SDK, the daemon and the images, skipping checks whose prerequisite failed."""
    label = "Docker SDK for Python, for workers in containers"
    try:
        docker: Any = importlib.import_module("docker")
    except ImportError as error:
        return [Check(label, False, str(error), format_install_command("docker"), optional)]
    checks = [Check(label, True, docker.__version__, "", optional)]
    label = "Docker daemon, for workers in containers"
    try:
        client = docker.from_env(timeout=TIMEOUT)
        checks.append(Check(label, True, client.version()["Version"], "", optional))
    except (docker.errors.DockerException, OSError) as error:
        # Extract the OS error from the nested messages of several libraries.
        match = re.search(r"(?:Error\(\d+, '|\[Errno \d+\] )([\w ]+)", str(error))
        cause = match[1] if match else str(error)
        return [*checks, Check(label, False, f"cannot connect: {cause}", _suggest_daemon_fix(cause), optional)]
    try:
        return checks + [_check_image(docker, client, image, optional) for image in images]
    finally:
        client.close()


def _suggest_daemon_fix(cause: str) -> str:
    """Return the fix for a connection error."""
    if cause == os.strerror(errno.EACCES):
        return add_sudo("usermod --append --groups docker $USER") + ", then log in again"
    if "DOCKER_HOST" in os.environ:
        return f"correct or unset DOCKER_HOST, which is {os.environ['DOCKER_HOST']}"
    if shutil.which("dockerd") is None:
        return add_sudo("apt-get install docker.io")
    return add_sudo("systemctl start docker" if Path("/run/systemd/system").is_dir() else "dockerd &")


def _check_image(docker: Any, client: Any, image: str, optional: bool) -> Check:
    label = f"image {image}, for workers in containers"
    try:
        if image.startswith("/"):
            from testbed.engines.images.docker_export import import_image  # requires the Docker SDK

            return Check(label, True, import_image(image), "", optional)
        return Check(label, True, client.images.get(image).short_id, "", optional)
    except docker.errors.ImageNotFound:
        hint = f"docker build --tag {IMAGE} ." if image == IMAGE else f"docker pull {image}"
        return Check(label, False, "not found", hint, optional)
