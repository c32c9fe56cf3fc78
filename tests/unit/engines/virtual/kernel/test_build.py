"""Tests of the kernel build, using a stub source tree."""

from __future__ import annotations

import os
import time
from pathlib import Path

import pytest

from testbed.engines.virtual.kernel import build
from testbed.engines.virtual.kernel.commands import CommandRunner, CommandTimeoutError
from testbed.engines.virtual.kernel.configuration import find_missing_options
from testbed.engines.virtual.kernel.recipe import FRAGMENT, KernelError, Recipe, Source

FRAGMENT_TEXT = '# netem and a console\nCONFIG_NET_SCH_NETEM=y\nCONFIG_CON_CHAN="null"\n'

# Stub of the kernel Makefile.
MAKEFILE = """
allnoconfig:
\tcp $(KCONFIG_ALLCONFIG) .config
linux:
\t@echo '  CC      one.o'
\t@echo '  CC      two.o'
\t{}
"""


def test_accepts_config_with_all_options() -> None:
    result = 'CONFIG_CON_CHAN="null"\nCONFIG_NET_SCH_NETEM=y\nCONFIG_MORE=y\n'
    assert find_missing_options(FRAGMENT_TEXT, result) == []


@pytest.mark.parametrize("line", ["# CONFIG_NET_SCH_NETEM is not set\n", "CONFIG_NET_SCH_NETEM=m\n", ""])
def test_reports_missing_option(line: str) -> None:
    assert find_missing_options(FRAGMENT_TEXT, line + 'CONFIG_CON_CHAN="null"\n') == ["CONFIG_NET_SCH_NETEM=y"]


def test_fragment_enables_required_options() -> None:
    fragment = FRAGMENT.read_text()
    network = ["NET_SCH_NETEM", "NET_SCH_HTB", "BRIDGE", "OPENVSWITCH", "TCP_CONG_BBR", "NET_NS"]
    needed = [*network, "UML_TIME_TRAVEL_SUPPORT", "MMAPPER", "SYSVIPC", "OVERLAY_FS"]
    assert [name for name in needed if f"CONFIG_{name}=y\n" not in fragment] == []


@pytest.fixture
def recipe(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Recipe:
    """A stub recipe with a temporary cache and a trivial patch."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.delenv("TESTBED_KERNEL", raising=False)
    monkeypatch.setattr("platform.machine", lambda: "x86_64")
    patch = tmp_path / "guest.patch"
    patch.write_text("--- a/note\n+++ b/note\n@@ -1 +1 @@\n-old\n+new\n")
    monkeypatch.setattr(build, "PATCH", patch)
    stub = Recipe(Source("linux-source-0", "0", tmp_path / "linux-source-0.tar"), FRAGMENT.read_text(), "", "gcc")
    monkeypatch.setattr(build, "read_recipe", lambda: stub)
    return stub


def create_tarball(recipe: Recipe, build_command: str) -> None:
    """Create a source tarball in which `make linux` runs `build_command`."""
    tree = recipe.source.tarball.parent / "linux-source-0"
    tree.mkdir()
    (tree / "Makefile").write_text(MAKEFILE.format(build_command))
    (tree / "note").write_text("old\n")
    assert os.system(f"tar -cf '{recipe.source.tarball}' -C '{tree.parent}' linux-source-0") == 0


def test_builds_once_and_cleans_up(recipe: Recipe) -> None:
    create_tarball(recipe, "grep -q new note && cp /bin/true linux")
    stages: list[tuple[str, int]] = []
    path = build.ensure_kernel(lambda stage, done, expected: stages.append((stage, done)))
    assert path == build.find_kernel() == build.get_kernel_path(recipe)
    assert os.access(path, os.X_OK)
    assert ("compiling", 2) in stages
    assert sorted(entry.name for entry in path.parent.iterdir()) == ["build.json", "linux"]
    remains = {entry.name for entry in path.parent.parent.iterdir()}
    assert remains == {path.parent.name, f"{path.parent.name}.lock"}
    stages.clear()
    assert build.ensure_kernel(lambda stage, done, expected: stages.append((stage, done))) == path
    assert stages == []


def test_failure_reports_output_and_log_path(recipe: Recipe) -> None:
    create_tarball(recipe, "echo 'flex: not found'; exit 1")
    with pytest.raises(KernelError, match="flex: not found") as failure:
        build.ensure_kernel()
    log = build.get_kernel_path(recipe).parent.with_suffix(".log")
    assert str(log) in str(failure.value) and "testbed kernel build" in str(failure.value)
    assert "flex: not found" in log.read_text()
    assert not log.with_suffix(".build").exists()
    assert build.find_kernel() is None


def test_discards_unconfigured_build_tree(recipe: Recipe) -> None:
    create_tarball(recipe, "cp /bin/true linux")
    remains = build.get_kernel_path(recipe).parent.with_suffix(".build")
    remains.mkdir(parents=True)
    (remains / "linux").write_text("half")
    assert build.ensure_kernel().stat().st_size > 4
    assert not remains.exists()


def test_resumes_hung_build(recipe: Recipe, monkeypatch: pytest.MonkeyPatch) -> None:
    """The first attempt compiles one object and then hangs."""
    monkeypatch.setattr(build, "IDLE_TIMEOUT", 0.5)
    create_tarball(recipe, "if [ -e one.o ]; then cp /bin/true linux; else touch one.o; sleep 60; fi")
    with pytest.raises(KernelError, match=r"hung: make printed nothing for 0.5 s; run again to resume"):
        build.ensure_kernel()
    stages: list[str] = []
    assert build.ensure_kernel(lambda stage, done, expected: stages.append(stage)).is_file()
    assert "compiling" in stages and "unpacking" not in stages


def test_timeout_applies_to_idle_time_only(tmp_path: Path) -> None:
    with (tmp_path / "lock").open("w") as lock:
        commands = CommandRunner(tmp_path, tmp_path / "log", timeout=1.0, lock=lock.fileno())
        start = time.monotonic()
        commands.run("sh", "-c", "for i in 1 2 3 4 5 6; do echo $i; sleep 0.3; done")
        assert time.monotonic() - start > 1.5
        with pytest.raises(CommandTimeoutError, match="printed nothing for 1 s"):
            commands.run("sh", "-c", "echo begun; sleep 60 & wait")
    assert time.monotonic() - start < 10


def test_ignores_caller_build_flags(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("MAKEFLAGS", "-n")
    monkeypatch.setenv("CFLAGS", "-O0")
    with (tmp_path / "lock").open("w") as lock:
        commands = CommandRunner(tmp_path, tmp_path / "log", timeout=10, lock=lock.fileno())
        assert [*commands.stream("sh", "-c", "echo $MAKEFLAGS$CFLAGS.")] == [".\n"]
