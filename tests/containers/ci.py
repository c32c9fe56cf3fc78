"""Run `make test`, the rest of `make test-all` and `make test-containers`.

Docker's build cache is filled during `make test-all`, whose suites leave a core idle at times. This module runs before
the environment exists and needs only the standard library.
"""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

from tests.containers.base_image import ensure_base_image
from tests.containers.daemon import Daemon, DaemonError, ensure_daemon
from tests.containers.project import Project
from tests.containers.wheels import forward_pip_settings

BUILD_TIMEOUT = 1500


def build_image(daemon: Daemon) -> None:
    ensure_base_image(daemon)
    with tempfile.TemporaryDirectory(suffix="project") as folder, forward_pip_settings() as settings:
        Project(Path(folder), daemon, os.getuid() or 1000).compose(
            "build", "testbed", timeout=BUILD_TIMEOUT, **settings
        )


def main() -> int:
    subprocess.call(["testbed/setup/packages.sh", "containers", "bootstrap"])
    status = subprocess.call(["make", "test"])
    remainder = ["make", "--keep-going", "--old-file=test", "test-all"]
    with ExitStack() as stack:
        try:
            daemon = stack.enter_context(ensure_daemon())
        except DaemonError:  # the container tests report why
            return subprocess.call([*remainder, "test-containers"]) or status
        build = stack.enter_context(ThreadPoolExecutor(1)).submit(build_image, daemon)
        status = subprocess.call(remainder) or status
        if error := build.exception():
            print(f"the early image build failed, and the container tests repeat it: {error}", flush=True)
        return subprocess.call(["make", "test-containers"], env=daemon.environment) or status


if __name__ == "__main__":
    sys.exit(main())
