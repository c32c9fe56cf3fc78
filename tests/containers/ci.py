"""Run `make test`, then the remaining suites with a shared Docker daemon, and print the duration of each.

This module runs before the environment exists and needs only the standard library.
"""

from __future__ import annotations

import os
import subprocess
import sys
import time
from collections.abc import Mapping
from contextlib import ExitStack
from dataclasses import dataclass

from testbed.engines.virtual.kernel.recipe import compute_guest_digest
from testbed.paths import get_cache_dir
from tests.containers.daemon import DaemonError, ensure_daemon

PYTEST_OPTIONS = "--durations=50 -o tmp_path_retention_count=10"
"""By default, the fourth pytest session would spend a minute deleting the temporary files of the first."""


@dataclass(frozen=True)
class Outcome:
    """The exit status and the duration, in seconds, of a Make target."""

    target: str
    status: int
    duration: float


def run_target(target: str, environment: Mapping[str, str]) -> Outcome:
    pytest_arguments = f"{PYTEST_OPTIONS} {environment.get('PYTEST', '')}"
    start = time.monotonic()
    status = subprocess.call(["make", target], env={**environment, "PYTEST": pytest_arguments})
    return Outcome(target, status, time.monotonic() - start)


def main() -> int:
    cache = get_cache_dir() / "ci"
    os.environ.setdefault("MYPY_CACHE_DIR", str(cache / "mypy"))
    data_root = cache / f"docker-{compute_guest_digest()}"  # a locally built base image contains the guest kernel
    outcomes = [run_target("setup", {**os.environ, "TESTBED_EXTRAS": "test-core"})]
    outcomes.append(run_target("test", os.environ))
    with ExitStack() as stack:
        try:
            daemon = stack.enter_context(ensure_daemon(data_root))
            environment = {**daemon.environment, "DOCKER_TESTS": "1"}
        except DaemonError as error:
            print(f"the container tests cannot run: {error}", flush=True)
            outcomes.append(Outcome("test-containers", 1, 0))
            environment = dict(os.environ)
        # Installations leave the cores partly idle, so the image is built meanwhile. Its tests report any failure.
        with subprocess.Popen(["make", "test-image"], env=environment):
            outcomes.append(run_target("long-test-tools", {**os.environ, "TESTBED_EXTRAS": "test,huggingface"}))
        outcomes += [run_target(target, environment) for target in ("test-parallel", "test-overlapped")]
    print()
    for outcome in outcomes:
        print(f"make {outcome.target:16} {'FAILED' if outcome.status else 'passed'} {outcome.duration:6.0f} s")
    return int(any(outcome.status for outcome in outcomes))


if __name__ == "__main__":
    sys.exit(main())
