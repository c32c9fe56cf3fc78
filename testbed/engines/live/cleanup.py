"""Workers' containers whose run is over. They end by themselves, unless they hang or their daemon was killed."""

from __future__ import annotations

import os
import time
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

from testbed.engines.emulated.workdirs import is_held
from testbed.engines.host.cleanup import Leftover
from testbed.engines.host.resources import is_container
from testbed.engines.live.docker_checks import TIMEOUT, docker_needs

SOCKET = Path("/var/run/docker.sock")
"""The daemon's address unless DOCKER_HOST names another."""
GONE_WITHIN = 10.0
"""seconds for the daemon to remove a container."""
_CONFLICT = 409
"""The daemon's HTTP status while it is already removing the container."""


class NoDocker(Exception):
    """No Docker daemon can be reached; the message says why."""


def left_containers() -> Iterator[Leftover]:
    """Yield the containers whose private folder is abandoned. NoDocker after a few seconds if no daemon answers."""
    if "DOCKER_HOST" not in os.environ and not SOCKET.exists():
        return  # without a daemon there are no containers
    if missing := [need for need in docker_needs(()) if not need.met]:
        raise NoDocker(f"{missing[0].what.partition(',')[0]} is missing ({missing[0].found})")
    import docker

    from testbed.engines.live.containers import LABEL

    client = docker.from_env(timeout=TIMEOUT)
    try:
        for container in client.containers.list(all=True, filters={"label": LABEL}, ignore_removed=True):
            folder = Path(container.labels[LABEL])
            # Seen from inside a container, a missing folder may still exist on the machine.
            if not is_held(folder) and (folder.exists() or not is_container()):
                name = container.id[:12]
                what = f"container {name} of {folder}"
                yield Leftover(what, partial(_remove, container), f"docker rm --force {name}")
    except (docker.errors.DockerException, OSError) as error:
        raise NoDocker(str(error)) from None
    finally:
        client.close()


def _remove(container: Any) -> None:
    import docker

    limit = time.monotonic() + GONE_WITHIN
    with suppress(docker.errors.NotFound):
        try:
            container.remove(force=True)
        except docker.errors.APIError as error:
            if error.status_code != _CONFLICT:
                raise
        while time.monotonic() < limit:
            container.reload()
            time.sleep(0.1)
        raise TimeoutError(f"the daemon has not removed it after {GONE_WITHIN:g} s")
