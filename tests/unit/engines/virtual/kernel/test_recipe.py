"""Tests of the kernel cache key and of the discovery of build inputs."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from testbed.engines.virtual.kernel import build, recipe
from testbed.engines.virtual.kernel.recipe import KernelError, Recipe, Source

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


@pytest.fixture
def dpkg(monkeypatch: pytest.MonkeyPatch) -> dict[tuple[str, str], str]:
    """A fake package database that maps (package, field) to a value."""
    fields: dict[tuple[str, str], str] = {}
    monkeypatch.setattr(recipe, "_query_dpkg", lambda field, package: fields.get((package, field), ""))
    return fields


@pytest.mark.parametrize(
    "location",
    [
        "linux-source-6.8.0.tar.bz2",
        "linux-source-6.8.0/linux-source-6.8.0.tar.bz2",
        "linux-source-6.8.0.tar.xz",
    ],
)
def test_finds_source_tarball(tmp_path: Path, dpkg: dict[tuple[str, str], str], location: str) -> None:
    dpkg["linux-source", "${Depends}"] = "linux-source-6.8.0 (= 6.8.0-31.31)"
    dpkg["linux-source-6.8.0", "${Version}"] = "6.8.0-31.31"
    tarball = tmp_path / location
    tarball.parent.mkdir(exist_ok=True)
    tarball.touch()
    assert recipe.find_source(tmp_path) == Source("linux-source-6.8.0", "6.8.0-31.31", tarball)


def test_reports_missing_source_package(tmp_path: Path, dpkg: dict[tuple[str, str], str]) -> None:
    with pytest.raises(KernelError, match=r"linux-source is not installed.*testbed kernel build"):
        recipe.find_source(tmp_path)


def test_reports_missing_tarball(tmp_path: Path, dpkg: dict[tuple[str, str], str]) -> None:
    dpkg["linux-source", "${Depends}"] = "linux-source-6.1 (= 6.1.192-3)"
    dpkg["linux-source-6.1", "${Version}"] = "6.1.192-3"
    with pytest.raises(KernelError, match=r"--reinstall linux-source-6.1"):
        recipe.find_source(tmp_path)


def test_reports_packages_of_missing_tools(monkeypatch: pytest.MonkeyPatch) -> None:
    absent = {"flex", "xz"}
    monkeypatch.setattr("shutil.which", lambda tool: None if tool in absent else f"/usr/bin/{tool}")
    with pytest.raises(KernelError, match=r"not installed: flex xz-utils.*testbed kernel build"):
        recipe.read_recipe()


def test_environment_overrides_kernel(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    prebuilt = tmp_path / "linux"
    prebuilt.write_text("")
    prebuilt.chmod(0o755)
    monkeypatch.setenv("TESTBED_KERNEL", str(prebuilt))
    assert build.ensure_kernel() == prebuilt
    monkeypatch.setenv("TESTBED_KERNEL", str(tmp_path / "none"))
    with pytest.raises(KernelError, match=r"TESTBED_KERNEL"):
        build.find_kernel()


def test_finds_kernel_only_after_build(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("TESTBED_KERNEL", raising=False)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.setattr(build, "read_recipe", lambda: RECIPE)
    assert build.find_kernel() is None
    built = build.get_kernel_path(RECIPE)
    assert built == tmp_path / "wan-testbed" / f"kernel-{RECIPE.compute_key()}" / "linux"
    built.parent.mkdir(parents=True)
    built.touch()
    assert build.find_kernel() == built
