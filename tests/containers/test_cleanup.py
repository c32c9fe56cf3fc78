"""Tests of container cleanup after killed runs and with unresponsive daemons."""

import os
import shutil
import signal
import subprocess
import sys
import tarfile
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from testbed.engines.live.cleanup import LABEL
from testbed.paths import PROJECT
from testbed.system.workdirs import WorkDir
from tests.containers.daemon import Daemon, start_daemon
from tests.support.orphans import Command, assert_no_leaks, clean, find_processes, wait_until
from tests.support.timeout import TIMEOUT

pytestmark = pytest.mark.serial

EXPERIMENT = """
network: {preset: star, workers: 2, links: {bandwidth: 10 Mbit/s, delay: 0 ms}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 20 ms}
algorithms: [ssgd]
horizon: {time: 1 min, evaluate_every: 1 s, target: 99%}
workers: {container: {image: wan-testbed}}
engine: live
"""
HOST_MOUNTS = [f"--volume=/{name}:/{name}:ro" for name in ("bin", "lib", "lib64", "usr")]
"""Mounts that provide the host's programs to an empty image."""


@pytest.fixture
def temp_root(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    folder = tmp_path / "temporary"
    folder.mkdir()
    monkeypatch.setenv("TMPDIR", str(folder))
    with assert_no_leaks(folder):
        yield folder


def list_workers(daemon: Daemon, folder: Path) -> list[str]:
    """Return the containers, in any state, whose working directory is below `folder`."""
    lines = daemon.docker("ps", "--all", "--format", '{{.ID}} {{.Label "' + LABEL + '"}}').stdout.splitlines()
    return [line.split()[0] for line in lines if f" {folder}/" in line]


def test_containers_exit_when_command_is_killed(
    daemon: Daemon, image: str, temp_root: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    if daemon.host:
        monkeypatch.setenv("DOCKER_HOST", daemon.host)
    experiment = tmp_path / "x.yaml"
    experiment.write_text(EXPERIMENT.replace("wan-testbed", image))
    command = Command(experiment, temp_root, "--keep-going")
    command.wait_for_state("training")
    assert len(list_workers(daemon, temp_root)) == 2
    assert clean(temp_root) == (0, [])  # the run is still active
    command.kill()
    assert wait_until(lambda: not list_workers(daemon, temp_root))
    assert wait_until(lambda: not find_processes(temp_root))
    (folder,) = temp_root.iterdir()
    assert clean(temp_root) == (0, [f"removed directory {folder}"])


def test_clean_works_on_macos_with_a_daemon(daemon: Daemon, tmp_path: Path) -> None:
    macos = {"PYTHONPATH": f"{PROJECT / 'tests/support/macos'}:{PROJECT}"}
    result = subprocess.run(
        [sys.executable, "-m", "testbed", "clean", "--dry-run"],
        cwd=tmp_path,
        env={**os.environ, **daemon.environment, **macos},
        capture_output=True,
        text=True,
        timeout=TIMEOUT,
        check=False,
    )
    assert (result.returncode, result.stderr) == (0, "")


def start_idle_container(daemon: Daemon, folder: Path) -> str:
    """Start an idle container that is labelled with `folder` but does not monitor its run."""
    command = [
        "run",
        "--detach",
        f"--label={LABEL}={folder}",
        "--network=none",
        *HOST_MOUNTS,
        "nothing",
        "sleep",
        "600",
    ]
    result = daemon.docker(*command)
    assert result.returncode == 0, result.stderr
    return result.stdout.strip()[:12]


def test_removes_orphans_after_daemon_restart(temp_root: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """While the daemon is stopped or dead, `clean` must still return promptly."""
    if os.getuid() != 0 or shutil.which("dockerd") is None:
        pytest.skip("starting a daemon requires root and dockerd")
    active, dead = WorkDir(), WorkDir()
    dead._owner.close()  # simulate the owner's death
    with tempfile.TemporaryDirectory(prefix="wan-testbed-docker-", dir="/tmp", ignore_cleanup_errors=True) as name:
        root = Path(name)
        with start_daemon(root) as daemon:
            monkeypatch.setenv("DOCKER_HOST", daemon.host)
            tarfile.open(root / "nothing.tar", "w").close()
            assert daemon.docker("import", str(root / "nothing.tar"), "nothing").returncode == 0
            orphan, in_use = start_idle_container(daemon, dead.path), start_idle_container(daemon, active.path)
            for signum in (signal.SIGSTOP, signal.SIGKILL):
                os.kill(int((root / "pid").read_text()), signum)
                start = time.monotonic()
                assert clean(temp_root, "--dry-run") == (0, [f"would remove directory {dead.path}"])
                assert time.monotonic() - start < 15
        # The old containerd is a zombie, so its PID file would still appear valid.
        (root / "exec" / "containerd" / "containerd.pid").unlink(missing_ok=True)
        with start_daemon(root) as daemon:
            expected = [f"removed container {orphan} of {dead.path}", f"removed directory {dead.path}"]
            assert clean(temp_root) == (0, expected)
            assert list_workers(daemon, temp_root) == [in_use]
            active.remove()
            assert clean(temp_root) == (0, [f"removed container {in_use} of {active.path}"])
            assert list_workers(daemon, temp_root) == []
        subprocess.run(["umount", str(root / "data")], check=True)  # the killed daemon left this bind mount
