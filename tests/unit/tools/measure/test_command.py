"""What `testbed network measure` does before it contacts a host."""

import shutil
import subprocess
from pathlib import Path

import pytest

from tests.support.cli import run_cli

pytestmark = pytest.mark.skipif(not shutil.which("ssh"), reason="needs ssh: testbed/setup/packages.sh measure")
# An attempt to connect only creates a file.
CONFIG = """
Host paris
HostName 192.0.2.1
Host tunnel
HostName 127.0.0.1
Host *
ProxyCommand touch contacted
"""


def measure(directory: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    (directory / "config").write_text(CONFIG)
    (directory / "mine.yaml").write_text("mine")
    result = run_cli(directory, "network", "measure", "--ssh-config", "config", *arguments)
    assert {path.name for path in directory.iterdir()} == {"config", "mine.yaml"}
    return result


def test_dry_run_states_the_plan(tmp_path: Path) -> None:
    result = measure(tmp_path, "paris", "me@lima", "tunnel=192.0.2.3", "--max-traffic", "3GB", "--dry-run", "--yes")
    assert result.returncode == 0, result.stderr
    assert "paris (192.0.2.1), me@lima (lima), tunnel (192.0.2.3)" in result.stdout
    # Two tests for each of six pairs, and for each of three hosts.
    for text in ("18 of 10 s", "about 4 min", "at most 3 GB", "ports 5201 to 5202"):
        assert text in result.stdout


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["lima"], "add --yes"),
        ([], "at least two hosts"),
        (["paris"], "named twice"),
        (["lima=192.0.2.1"], "the same address"),
        (["tunnel"], "write tunnel=ADDRESS"),
        (["lima;touch x"], "invalid host"),
        (["lima=$(touch x)"], "invalid host"),
        (["lima=-f"], "invalid host"),
        (["--", "-v"], "invalid host"),
        (["lima", "--max-traffic", "50 MB"], "2 hosts need 0.3 GB or more"),
        (["lima", "--duration", "1 s"], "at least 2 s"),
        (["lima", "--model-size", "big"], "--model-size"),
        (["lima", "--output", "mine.yaml"], "mine.yaml exists"),
        (["lima", "--output", "config/wan.yaml"], "not a writable directory"),
    ],
)
def test_refusals(tmp_path: Path, arguments: list[str], message: str) -> None:
    result = measure(tmp_path, "paris", *arguments)
    assert result.returncode == 2
    assert message in result.stderr
    assert len(result.stderr.splitlines()) == 1
