"""A copy of the project with a given owner, for running `docker compose`."""

import os
import shutil
import socket
import subprocess
from pathlib import Path

from tests.containers.compose import ensure_compose
from tests.containers.daemon import Daemon

ROOT = Path(__file__).parents[2]
FILES = ("Dockerfile", "docker-compose.yml", ".dockerignore", "LICENSE", "pyproject.toml")
FOLDERS = ("testbed", "algorithms", "topologies", "experiments")

EXPERIMENT = """\
network: {preset: star, workers: 2, links: {bandwidth: 20 Mbit/s, delay: DELAY}}
workload: {data: digits, model: softmax, batch_size: 32, lr: 0.5}
compute: {step: 20 ms}
algorithms: [ssgd]
seeds: [1]
workers: {container: installed}
horizon: {time: TIME, evaluate_every: 1 s, target: 50%}
"""

HOST_NETWORK_OVERRIDE = """\
services:
  testbed: {build: {network: host}}
  whole: {build: {network: host}}
"""
"""Compose override for builds, because the temporary daemon has no bridge network."""


class Project:
    """A copy of this project in `folder`, which only `owner` can read, as after a clone with umask 077."""

    def __init__(self, folder: Path, daemon: Daemon, owner: int) -> None:
        self.folder, self.daemon, self.owner = folder, daemon, owner
        self.ports = {name: _find_free_port() for name in ("REPORTS_PORT", "JUPYTER_PORT")}
        for name in FILES:
            shutil.copy2(ROOT / name, folder)
        for name in FOLDERS:
            shutil.copytree(ROOT / name, folder / name, ignore=shutil.ignore_patterns("__pycache__"))
        (folder / "results").mkdir()
        shutil.copy2(ROOT / "results" / "analysis.ipynb", folder / "results")
        for name, delay, time in (("small", "10 ms", "4 s"), ("near", "0 ms", "4 s"), ("long", "10 ms", "1 h")):
            text = EXPERIMENT.replace("DELAY", delay).replace("TIME", time)
            (folder / "experiments" / f"{name}.yaml").write_text(text)
        (folder / "docker-compose.override.yml").write_text(HOST_NETWORK_OVERRIDE)
        for path in (folder, *folder.rglob("*")):
            path.chmod(path.stat().st_mode & 0o700)
            if os.getuid() == 0:
                os.chown(path, owner, owner)

    def compose(self, *arguments: str, timeout: float = 240, **variables: str) -> str:
        """Run a `docker compose` command, assert that it succeeds, and return its output."""
        result = subprocess.run(
            [*ensure_compose(), *arguments], cwd=self.folder,
            env={**self.daemon.environment, **{name: str(port) for name, port in self.ports.items()}, **variables},
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=timeout,
            check=False,
        )  # fmt: skip
        assert result.returncode == 0, f"docker compose {' '.join(arguments)}:\n{result.stdout[-4000:]}"
        return result.stdout


def _find_free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        port: int = probe.getsockname()[1]
        return port
