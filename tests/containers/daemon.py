"""Access to a running Docker daemon, with a temporary one as fallback."""

import os
import shutil
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

START_TIMEOUT = 60.0
"""Seconds for a new daemon to become reachable."""
STOP_TIMEOUT = 60.0


class DaemonError(Exception):
    """No daemon is reachable and none can be started."""


@dataclass(frozen=True)
class Daemon:
    """A Docker daemon."""

    host: str
    """Value of DOCKER_HOST; empty for the default address."""

    @property
    def environment(self) -> dict[str, str]:
        """Environment for clients of this daemon."""
        return {**os.environ, **({"DOCKER_HOST": self.host} if self.host else {})}

    def docker(self, *arguments: str, timeout: float = 60) -> subprocess.CompletedProcess[str]:
        """Run a `docker` command against this daemon."""
        return subprocess.run(
            ["docker", *arguments], env=self.environment, stdin=subprocess.DEVNULL,
            capture_output=True, text=True, timeout=timeout, check=False,
        )  # fmt: skip

    def is_reachable(self) -> bool:
        """Return whether the daemon responds."""
        try:
            return self.docker("version", timeout=10).returncode == 0
        except subprocess.TimeoutExpired:
            return False


@contextmanager
def ensure_daemon(data_root: Path | None = None) -> Iterator[Daemon]:
    """Yield the running daemon, or start a temporary one. Its images outlast it only in `data_root`."""
    if shutil.which("docker") is None:
        raise DaemonError("docker is not installed")
    existing = Daemon(os.environ.get("DOCKER_HOST", ""))
    if existing.is_reachable():
        yield existing
        return
    if os.getuid() != 0 or shutil.which("dockerd") is None:
        raise DaemonError("no Docker daemon is reachable, and starting one requires root and dockerd")
    folder = Path(tempfile.mkdtemp(prefix="wan-testbed-docker-"))
    try:
        if data_root:  # keeps all of the daemon's mounts below `folder`
            data_root.mkdir(parents=True, exist_ok=True)
            (folder / "data").mkdir()
            subprocess.run(["mount", "--bind", "--make-private", data_root, folder / "data"], check=False, timeout=60)
        with start_daemon(folder) as daemon:
            if data_root:
                _remove_leftovers(daemon)
            yield daemon
    finally:
        _unmount(folder)
        shutil.rmtree(folder, ignore_errors=True)


def _remove_leftovers(daemon: Daemon) -> None:
    """Remove the containers of an interrupted test, and replaced images that are older than a week."""
    if containers := daemon.docker("ps", "--all", "--quiet").stdout.split():
        daemon.docker("rm", "--force", *containers)
    daemon.docker("image", "prune", "--force", "--filter", "until=168h", timeout=600)


def _unmount(folder: Path) -> None:
    """Remove the mounts that a daemon leaves behind: the host network namespace, or all of them if it was killed."""
    mounted = [line.split()[4] for line in Path("/proc/self/mountinfo").read_text().splitlines()]
    for path in reversed([path for path in mounted if Path(path).is_relative_to(folder)]):
        subprocess.run(["umount", "--lazy", path], check=False)


@contextmanager
def start_daemon(folder: Path) -> Iterator[Daemon]:
    """Start a daemon confined to `folder`, without a bridge, iptables rules or IP forwarding."""
    daemon = Daemon(f"unix://{folder}/socket")
    command = [
        "setpriv", "--pdeathsig", "TERM", "dockerd", "--host", daemon.host, "--data-root", f"{folder}/data",
        "--exec-root", f"{folder}/exec", "--pidfile", f"{folder}/pid", "--bridge=none", "--iptables=false",
        "--ip6tables=false", "--ip-forward=false",
        "--log-driver=local",  # recommended by Docker, but the SDK only reads back logs of the default driver
    ]  # fmt: skip
    log = folder / "log"
    with log.open("w") as output:
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
    try:
        start = time.monotonic()
        while not daemon.is_reachable():
            if process.poll() is not None or time.monotonic() - start > START_TIMEOUT:
                raise DaemonError("dockerd failed to start: " + "\n".join(log.read_text().splitlines()[-3:]))
            time.sleep(0.2)
        yield daemon
    finally:
        process.terminate()
        try:
            process.wait(STOP_TIMEOUT)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()
