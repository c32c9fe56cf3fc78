"""Run `make test`, `make test-all` and `make test-containers`, and fill Docker's build cache in the meantime.

The set-up, the type check and the image build each use one core for minutes, so they can overlap. This module runs
before the environment exists and needs only the standard library.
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
    subprocess.call(["testbed/setup/packages.sh", "network", "data", "kernel", "environment", "bootstrap"])
    subprocess.call(["testbed/setup/packages.sh", "containers"])
    subprocess.call([sys.executable, "-m", "testbed.engines.virtual.kernel", "--lines"])  # the image reuses it
    with ExitStack() as stack:
        try:
            daemon = stack.enter_context(ensure_daemon())
        except DaemonError:  # the container tests report why
            return subprocess.call(["make", "--keep-going", "test", "test-all", "test-containers"])
        build = stack.enter_context(ThreadPoolExecutor(1)).submit(build_image, daemon)
        status = subprocess.call(["make", "--keep-going", "test", "test-all"])
        if error := build.exception():
            print(f"the early image build failed, and the container tests repeat it: {error}", flush=True)
        return subprocess.call(["make", "test-containers"], env=daemon.environment) or status


if __name__ == "__main__":
    sys.exit(main())
