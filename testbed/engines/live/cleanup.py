"""Removal of worker containers orphaned by a hang or by a Docker daemon crash."""

import os
import time
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

from testbed.engines.cleanup import Orphan
from testbed.engines.live.docker_checks import TIMEOUT, check_docker
from testbed.paths import path_exists
from testbed.system.resources import is_container
from testbed.system.workdirs import is_locked

LABEL = "wan-testbed.folder"
"""Container label that holds the run's working directory."""
SOCKET = Path("/var/run/docker.sock")
"""Default address of the Docker daemon."""
REMOVE_TIMEOUT = 10.0
"""Seconds to wait for a container to be removed."""
_CONFLICT = 409
"""HTTP status returned if removal is already in progress."""


class DockerUnavailableError(Exception):
    """The Docker daemon is unreachable."""


def find_orphaned_containers() -> Iterator[Orphan]:
    """Yield the containers whose working directory is orphaned.

    Raises:
        DockerUnavailableError: If the daemon does not respond.
    """
    if "DOCKER_HOST" not in os.environ and not SOCKET.exists():
        return  # without a daemon there are no containers
    if failed := [check for check in check_docker(()) if not check.passed]:
        raise DockerUnavailableError(f"{failed[0].name} is unavailable ({failed[0].detail})")
    import docker

    client = docker.from_env(timeout=TIMEOUT)
    try:
        for container in client.containers.list(all=True, filters={"label": LABEL}, ignore_removed=True):
            workdir = Path(container.labels[LABEL])
            # If this process is in a container, a missing directory may still exist on the host.
            if not is_locked(workdir) and (path_exists(workdir) or not is_container()):
                name = container.id[:12]
                description = f"container {name} of {workdir}"
                yield Orphan(description, partial(_remove, container), f"docker rm --force {name}")
    except (docker.errors.DockerException, OSError) as error:
        raise DockerUnavailableError(str(error)) from None
    finally:
        client.close()


def _remove(container: Any) -> None:
    import docker

    deadline = time.monotonic() + REMOVE_TIMEOUT
    with suppress(docker.errors.NotFound):
        try:
            container.remove(force=True)
        except docker.errors.APIError as error:
            if error.status_code != _CONFLICT:
                raise
        while time.monotonic() < deadline:
            container.reload()
            time.sleep(0.1)
        raise TimeoutError(f"container removal timed out after {REMOVE_TIMEOUT:g} s")
