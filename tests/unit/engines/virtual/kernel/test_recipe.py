"""Tests of the kernel cache key and of the discovery of build inputs."""

import json
from dataclasses import replace
from pathlib import Path

import pytest

from testbed.engines.virtual.kernel import build, lookup, recipe
from testbed.engines.virtual.kernel.recipe import KernelError, Recipe, Source
from tests.support.marks import needs_guest_platform

DEBIAN = Source("linux-source-6.1", "6.1.192-3", Path("/usr/src/linux-source-6.1.tar.xz"))
RECIPE = Recipe(DEBIAN, "CONFIG_NET=y\n", "--- a\n+++ b\n", "gcc 12.2.0\nGNU ld 2.40")


@pytest.mark.parametrize(
    "other",
    [
        replace(RECIPE, source=replace(DEBIAN, package="linux-source-6.8.0")),
        replace(RECIPE, source=replace(DEBIAN, version="6.1.193-1")),
        replace(RECIPE, source=replace(DEBIAN, tarball=Path("/usr/src/linux-source-6.1.tar.bz2"))),
        replace(RECIPE, fragment="CONFIG_NET=n\n"),
        replace(RECIPE, patch=""),
        replace(RECIPE, tools="gcc 13.2.0\nGNU ld 2.42"),
        # same concatenation, different field boundary
        replace(RECIPE, fragment=RECIPE.fragment[:-1], patch=RECIPE.fragment[-1] + RECIPE.patch),
    ],
)
def test_key_depends_on_every_input(other: Recipe) -> None:
    assert other.compute_key() != RECIPE.compute_key()


def test_key_ignores_source_directory() -> None:
    moved = replace(DEBIAN, tarball=Path("/elsewhere/linux-source-6.1.tar.xz"))
    assert replace(RECIPE, source=moved).compute_key() == RECIPE.compute_key()


@pytest.mark.parametrize(
    "location", ["linux-source-6.1.tar.xz", "linux-source-6.1.tar.bz2", "linux-source-6.1/linux-source-6.1.tar.bz2"]
)
def test_finds_source_tarball(tmp_path: Path, location: str) -> None:
    tarball = tmp_path / location
    tarball.parent.mkdir(exist_ok=True)
    tarball.write_text("abc")
    digest = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"  # FIPS 180-2, appendix B.1
    assert recipe.find_source(tmp_path) == Source("linux-source-6.1", digest, tarball)


def test_ignores_other_series(tmp_path: Path) -> None:
    (tmp_path / "linux-source-6.12.tar.xz").touch()
    with pytest.raises(KernelError, match=f"not found in {tmp_path}"):
        recipe.find_source(tmp_path)


@pytest.mark.parametrize(
    ("absent", "message"),
    [
        ({"flex", "xz"}, "not installed: flex xz-utils; run as root: apt-get install flex xz-utils"),
        ({"gcc", "xz", "apt-get"}, "not installed: gcc xz glibc-static; run as root: dnf install gcc xz glibc-static"),
    ],
)
def test_reports_packages_of_missing_tools(monkeypatch: pytest.MonkeyPatch, absent: set[str], message: str) -> None:
    monkeypatch.setattr("shutil.which", lambda tool: None if tool in absent else f"/usr/bin/{tool}")
    with pytest.raises(KernelError, match=message):
        recipe.read_recipe()


@needs_guest_platform
def test_environment_overrides_kernel(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    prebuilt = tmp_path / "linux"
    prebuilt.write_text("")
    prebuilt.chmod(0o755)
    monkeypatch.setenv("TESTBED_KERNEL", str(prebuilt))
    assert build.ensure_kernel() == prebuilt
    monkeypatch.setenv("TESTBED_KERNEL", str(tmp_path / "none"))
    with pytest.raises(KernelError, match=r"TESTBED_KERNEL"):
        lookup.find_kernel()


def test_finds_kernel_only_after_build(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("TESTBED_KERNEL", raising=False)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    built = lookup.get_kernel_path(RECIPE)
    assert built == tmp_path / "wan-testbed" / f"kernel-{RECIPE.compute_key()}" / "linux"
    built.parent.mkdir(parents=True)
    built.with_name("build.json").write_text(json.dumps({"guest": recipe.compute_guest_digest(), "installed_at": 1}))
    assert lookup.find_kernel() is None
    built.touch()
    assert lookup.find_kernel() == built
