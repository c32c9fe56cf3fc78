"""Tests of the Docker build's inputs and the choice of a Compose client, without a daemon."""

import shutil
import subprocess
from pathlib import Path

import pytest
import yaml

from tests.containers.compose import is_current
from tests.support.timeout import TIMEOUT

ROOT = Path(__file__).parents[2]


def run_git(*arguments: str) -> str:
    return subprocess.run(
        ["git", *arguments], cwd=ROOT, capture_output=True, text=True, timeout=TIMEOUT, check=True
    ).stdout


@pytest.mark.skipif(not (ROOT / ".git").exists() or not shutil.which("git"), reason="requires a git checkout")
def test_windows_checkout_has_unix_line_endings(tmp_path: Path) -> None:
    names = run_git("ls-files", "*.sh", "*.patch", "*.config", "Makefile", "Dockerfile", ".ci/run").splitlines()
    assert {".sh", ".patch", ".config", ""} == {Path(name).suffix for name in names}
    run_git("-c", "core.autocrlf=true", "checkout-index", f"--prefix={tmp_path}/", *names)
    assert [name for name in names if b"\r\n" in (tmp_path / name).read_bytes()] == []


def test_bind_mounts_have_shared_selinux_label() -> None:
    services = yaml.safe_load((ROOT / "docker-compose.yml").read_text())["services"]
    mounts = {mount for service in services.values() for mount in service.get("volumes", [])}
    options = {source: flags for source, _, *flags in (mount.split(":") for mount in mounts)}
    assert len(mounts) == len(options)
    assert options == {"./algorithms": ["z"], "./topologies": ["ro,z"], "./experiments": ["ro,z"], "./results": ["z"]}


@pytest.mark.parametrize(
    ("script", "expected"),
    [("echo 1.29.2", False), ("echo v2.3.3", True), ("echo dev", True), ("echo 10.0.0", True), ("exit 1", False)],
)
def test_container_tests_reject_retired_compose(script: str, expected: bool) -> None:
    assert is_current(("sh", "-c", script)) is expected
