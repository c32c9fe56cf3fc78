"""The project's image. `python -m tests.containers.image` builds it ahead of the tests, which reuse its layers."""

import os
import tempfile
from pathlib import Path

from testbed.paths import get_cache_dir
from testbed.system.locks import lock_file
from tests.containers.base_image import ensure_base_image
from tests.containers.compose import ensure_compose
from tests.containers.daemon import ensure_daemon
from tests.containers.project import Project
from tests.containers.wheels import forward_pip_settings

BUILD_TIMEOUT = 1500.0
"""Seconds allowed for the image build, which may include compiling the kernel."""
OWNER = os.getuid() or 1000


def build_image(project: Project) -> None:
    """Build the image of the `testbed` service. Wait for any other build, whose layers are then reused."""
    get_cache_dir().mkdir(parents=True, exist_ok=True)
    with lock_file(get_cache_dir() / "test-image.lock"):  # each step of the holder has a timeout
        ensure_compose()
        ensure_base_image(project.daemon)
        with forward_pip_settings() as settings:
            project.compose("build", "testbed", timeout=BUILD_TIMEOUT, **settings)


if __name__ == "__main__":
    with ensure_daemon() as daemon, tempfile.TemporaryDirectory() as directory:
        folder = Path(directory, "project")
        folder.mkdir()
        build_image(Project(folder, daemon, OWNER))
