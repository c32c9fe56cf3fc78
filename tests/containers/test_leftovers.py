"""Containers of runs that were killed, and daemons that do not answer."""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import tarfile
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from testbed.engines.emulated.workdirs import PrivateFolder
from testbed.engines.live.containers import LABEL
from tests.containers.daemon import Daemon, started_in
from tests.support.orphans import Command, clean, nothing_left, processes_of, wait_until

EXPERIMENT = """
network: {preset: star, workers: 2, links: {rate: 10 Mbit/s, delay: 0 ms}}
workload: {data: digits, model: softmax, batch: 16, lr: 0.1}
compute: {step: 20 ms}
algorithms: [ssgd]
horizon: {time: 1 min, evaluate_every: 1 s, target: 99 %}
workers: {container: {image: wan-testbed}}
engine: live
"""
MACHINE = [f"--volume=/{name}:/{name}:ro" for name in ("bin", "lib", "lib64", "usr")]
"""For an image that holds nothing: this machine's programs."""


@pytest.fixture
def temporary(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    folder = tmp_path / "temporary"
    folder.mkdir()
    monkeypatch.setenv("TMPDIR", str(folder))
    with nothing_left(folder):
        yield folder


def workers_in(daemon: Daemon, folder: Path) -> list[str]:
    """Containers that name a private folder below `folder`, whatever has become of them."""
    listed = daemon.docker("ps", "--all", "--format", '{{.ID}} {{.Label "' + LABEL + '"}}').stdout.splitlines()
    return [line.split()[0] for line in listed if f" {folder}/" in line]


def test_containers_end_with_a_killed_command(
    daemon: Daemon, image: str, temporary: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    if daemon.host:
        monkeypatch.setenv("DOCKER_HOST", daemon.host)
    experiment = tmp_path / "x.yaml"
    experiment.write_text(EXPERIMENT.replace("wan-testbed", image))
    command = Command(experiment, temporary, "--keep-going")
    command.until("training")
    assert len(workers_in(daemon, temporary)) == 2
    assert clean(temporary) == (0, [])  # as the run goes on
    command.kill()
    assert wait_until(lambda: not workers_in(daemon, temporary))
    assert wait_until(lambda: not processes_of(temporary))
    (folder,) = temporary.iterdir()
    assert clean(temporary) == (0, [f"removed the folder {folder}"])


def sleeper(daemon: Daemon, folder: Path) -> str:
    """A container that names `folder` and hears nothing of what becomes of its run."""
    command = ["run", "--detach", f"--label={LABEL}={folder}", "--network=none", *MACHINE, "nothing", "sleep", "600"]
    started = daemon.docker(*command)
    assert started.returncode == 0, started.stderr
    return started.stdout.strip()[:12]


def test_what_a_killed_daemon_had_is_removed_by_the_next(temporary: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """And as long as there is none, or one that hangs, that is said after a moment."""
    if os.getuid() != 0 or shutil.which("dockerd") is None:
        pytest.skip("a daemon of one's own needs root and dockerd")
    held, dead = PrivateFolder(), PrivateFolder()
    dead._owner.close()  # as the end of its process does
    with tempfile.TemporaryDirectory(prefix="wan-testbed-docker-", dir="/tmp", ignore_cleanup_errors=True) as name:
        place = Path(name)
        with started_in(place) as daemon:
            monkeypatch.setenv("DOCKER_HOST", daemon.host)
            tarfile.open(place / "nothing.tar", "w").close()
            assert daemon.docker("import", str(place / "nothing.tar"), "nothing").returncode == 0
            left, used = sleeper(daemon, dead.path), sleeper(daemon, held.path)
            for number in (signal.SIGSTOP, signal.SIGKILL):
                os.kill(int((place / "pid").read_text()), number)
                began = time.monotonic()
                assert clean(temporary, "--dry-run") == (0, [f"would remove the folder {dead.path}"])
                assert time.monotonic() - began < 15
        # The old daemon's helper is dead, but it counts as alive until somebody has asked how it ended.
        (place / "exec" / "containerd" / "containerd.pid").unlink(missing_ok=True)
        with started_in(place) as daemon:
            told = [f"removed container {left} of {dead.path}", f"removed the folder {dead.path}"]
            assert clean(temporary) == (0, told)
            assert workers_in(daemon, temporary) == [used]
            held.remove()
            assert clean(temporary) == (0, [f"removed container {used} of {held.path}"])
            assert workers_in(daemon, temporary) == []
        subprocess.run(["umount", str(place / "data")], check=True)  # which the killed daemon has mounted on itself
