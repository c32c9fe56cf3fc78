"""Tests of the kernel build, using a stub source tree."""

import hashlib
import io
import os
import shutil
import subprocess
import tarfile
import time
from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace

import pytest

from testbed.engines.preflight import require_kernel
from testbed.engines.virtual.kernel import build, lookup, sources
from testbed.engines.virtual.kernel.commands import CommandRunner, CommandTimeoutError
from testbed.engines.virtual.kernel.configuration import find_missing_options
from testbed.engines.virtual.kernel.recipe import FRAGMENT, KernelError, find_source, read_recipe
from testbed.errors import UserError
from testbed.network.model import Channel
from testbed.record.provenance.environment import collect_environment
from testbed.spec.run import RunSpec, Workload
from testbed.system import resources
from tests.support.small_runs import make_small_run, star
from tests.support.timeout import TIMEOUT

FRAGMENT_TEXT = '# netem and a console\nCONFIG_NET_SCH_NETEM=y\nCONFIG_CON_CHAN="null"\n'

# Stub of the kernel Makefile.
MAKEFILE = """
VERSION = 6
PATCHLEVEL = 1
SUBLEVEL = 7
.PHONY: linux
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
def installed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Path of the installed source package on a machine with an empty cache, no mirrors and a trivial patch."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.delenv("TESTBED_KERNEL", raising=False)
    monkeypatch.setattr("platform.machine", lambda: "x86_64")
    patch = tmp_path / "guest.patch"
    patch.write_text("--- a/note\n+++ b/note\n@@ -1 +1 @@\n-old\n+new\n")
    monkeypatch.setattr(build, "PATCH", patch)
    iomem_patch = tmp_path / "iomem.patch"
    iomem_patch.write_text("--- /dev/null\n+++ b/wide\n@@ -0,0 +1 @@\n+long\n")
    monkeypatch.setattr(build, "IOMEM_PATCH", iomem_patch)
    monkeypatch.setattr(sources, "SOURCE_DIR", tmp_path / "src")
    monkeypatch.setattr("testbed.system.downloads.debian.KEYRING", tmp_path / "no-keyring")
    monkeypatch.setenv("TESTBED_KERNEL_MIRROR", (tmp_path / "mirror").as_uri())
    monkeypatch.setattr(lookup, "BUNDLED_KERNEL", tmp_path / "bundled" / "linux")
    return tmp_path / "src" / "linux-source-6.1.tar.gz"


def create_tarball(tarball: Path, build_command: str, note: str = "old", makefile: str = MAKEFILE) -> Path:
    """Create a source tarball in which `make linux` runs `build_command`."""
    tarball.parent.mkdir(parents=True, exist_ok=True)
    with tarfile.open(tarball, "w:gz") as archive:
        for name, text in (("Makefile", makefile.format(build_command)), ("note", f"{note}\n")):
            member = tarfile.TarInfo(f"linux/{name}")
            member.size = len(text)
            archive.addfile(member, io.BytesIO(text.encode()))
    return tarball


def get_installed_path(installed: Path) -> Path:
    return lookup.get_kernel_path(read_recipe(find_source(installed.parent)))


def publish_upstream(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    tarball = create_tarball(tmp_path / "mirror" / "v6.x" / sources.UPSTREAM_NAME, "cp /bin/true linux")
    monkeypatch.setattr(sources, "UPSTREAM_SHA256", hashlib.sha256(tarball.read_bytes()).hexdigest())
    return tarball


def test_builds_once_and_cleans_up(installed: Path) -> None:
    create_tarball(installed, "grep -q new note && grep -q long wide && cp /bin/true linux")
    stages: list[tuple[str, int]] = []
    path = build.ensure_kernel(lambda stage, done, expected: stages.append((stage, done)))
    assert path == lookup.find_kernel() == get_installed_path(installed)
    assert os.access(path, os.X_OK)
    assert ("compiling", 2) in stages
    assert sorted(entry.name for entry in path.parent.iterdir()) == ["build.json", "linux"]
    remains = {entry.name for entry in path.parent.parent.iterdir()}
    assert remains == {path.parent.name, "kernel.lock", "sources"}
    assert list((path.parent.parent / "sources").iterdir()) == []  # the upstream tarball was unavailable
    stages.clear()
    assert build.ensure_kernel(lambda stage, done, expected: stages.append((stage, done))) == path
    assert stages == []


def test_failure_reports_output_and_log_path(installed: Path) -> None:
    create_tarball(installed, "echo 'flex: not found'; exit 1")
    with pytest.raises(KernelError, match="flex: not found") as failure:
        build.ensure_kernel()
    log = get_installed_path(installed).parent.with_suffix(".log")
    assert str(log) in str(failure.value) and "testbed kernel build" in str(failure.value)
    assert "flex: not found" in log.read_text()
    assert not log.with_suffix(".build").exists()
    assert lookup.find_kernel() is None


def test_discards_unconfigured_build_tree(installed: Path) -> None:
    create_tarball(installed, "cp /bin/true linux")
    remains = get_installed_path(installed).parent.with_suffix(".build")
    remains.mkdir(parents=True)
    (remains / "linux").write_text("half")
    assert build.ensure_kernel().stat().st_size > 4
    assert not remains.exists()


@pytest.mark.slow
def test_resumes_hung_build(installed: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The first attempt compiles one object and then hangs."""
    monkeypatch.setattr(build, "IDLE_TIMEOUT", 0.5)
    create_tarball(installed, "if [ -e one.o ]; then cp /bin/true linux; else touch one.o; sleep 60; fi")
    with pytest.raises(KernelError, match=r"hung: make printed nothing for 0.5 s; run again to resume"):
        build.ensure_kernel()
    stages: list[str] = []
    assert build.ensure_kernel(lambda stage, done, expected: stages.append(stage)).is_file()
    assert "compiling" in stages and not any(stage.startswith("unpacking") for stage in stages)


def test_tries_each_source_until_one_works(installed, tmp_path, monkeypatch):
    newer = create_tarball(tmp_path / "new.tar.gz", "true", makefile=MAKEFILE.replace("LEVEL = 1", "LEVEL = 12"))
    create_tarball(installed, "true", note="changed by a security update")
    publish_upstream(tmp_path, monkeypatch)
    stages = []
    kernel = build.ensure_kernel(lambda stage, done, expected: stages.append(stage), newer)
    assert [stage for stage in stages if stage.startswith("skipped")] == [
        f"skipped {newer}: expected Linux 6.1, found Linux 6.12.7",
        "skipped Debian 12's linux-source-6.1: this machine has no Debian mirror in its apt sources",
    ]
    metadata = lookup.read_metadata(kernel)
    assert (metadata["source"], metadata["version"], metadata["selected"]) == (sources.UPSTREAM_NAME, "6.1.7", False)


def test_installed_package_is_tried_after_the_upstream_tarball(installed):
    create_tarball(installed, "true", note="changed by a security update")
    refusal = r"installed linux-source-6.1: guest.patch does not apply to Linux 6.1.7 \(note\)"
    with pytest.raises(KernelError, match=rf"(?s)no Debian mirror.*linux-6.1.176.tar.xz: .*{refusal}"):
        build.ensure_kernel()


@pytest.mark.parametrize(
    ("offered", "first", "last"),
    [
        (["6.1.197-1", "6.1.196-1", "6.1.195-1", "6.1.176-1", "6.1.170-3"], ["6.1.176-1"], ["6.1.197-1", "6.1.196-1"]),
        (["6.1.176-2", "6.1.176-1", "6.1.170-3"], ["6.1.176-1", "6.1.176-2"], ["6.1.170-3"]),
        (["6.1.1760-1", "6.1.200-1"], [], ["6.1.1760-1", "6.1.200-1"]),
        (["6.1.176-1"], ["6.1.176-1"], []),
    ],
)
def test_every_source_of_the_fixed_release_precedes_the_others(installed, tmp_path, monkeypatch, offered, first, last):
    mirror = SimpleNamespace(list_versions=lambda package: offered)
    monkeypatch.setattr(sources, "open_mirror", lambda release: nullcontext(mirror))
    for version in offered:  # as if it had been downloaded
        create_tarball(tmp_path / "cache/wan-testbed/sources" / f"linux-source-6.1_{version}.tar.xz", "true")
    create_tarball(installed, "true")
    publish_upstream(tmp_path, monkeypatch)
    file = create_tarball(tmp_path / "mine.tar.gz", "true")
    failures = {}
    labels = [label for label, _ in sources.iter_sources(file, print, failures.__setitem__)]
    assert labels == [
        str(file),
        *(f"linux-source-6.1 {version}" for version in first),
        "linux-6.1.176.tar.xz",
        "installed linux-source-6.1",
        *(f"linux-source-6.1 {version}" for version in last),
    ]
    assert list(failures) == ([] if first else ["linux-source-6.1 6.1.176"])


def test_cached_kernel_of_another_release_stays_in_use(installed, tmp_path, monkeypatch):
    create_tarball(installed, "cp /bin/false linux")
    kernel = build.ensure_kernel()
    publish_upstream(tmp_path, monkeypatch)
    assert build.ensure_kernel() == kernel


@pytest.mark.parametrize("compiler", ["gcc (Debian 12.2.0-14+deb12u1) 12.2.0", "gcc (GCC) 14.2.1 (Red Hat 14.2.1-3)"])
def test_results_name_the_release_and_the_compiler_of_a_copied_kernel(tmp_path, compiler):
    banner = f"Linux version 6.1.7 (me@here) ({compiler}, GNU ld (GNU Binutils) 2.40) #1 2024-01-01\n"
    (tmp_path / "linux").write_bytes(b"\xffLinux version %s\0" + banner.encode() + b"\0\xff")
    entry = collect_environment(tmp_path / "linux", make_small_run().algorithm)["kernel"]
    assert (entry["release"], entry["compiler"]) == ("6.1.7", compiler)


def test_rejects_modified_upstream_tarball(installed, tmp_path, monkeypatch):
    create_tarball(publish_upstream(tmp_path, monkeypatch), "cp /bin/false linux")
    with pytest.raises(KernelError, match=r"(?s)no Debian mirror.*has SHA-256 \w+, expected.*not found in.*--source"):
        build.ensure_kernel()
    assert list((tmp_path / "cache" / "wan-testbed" / "sources").iterdir()) == []


def test_kernel_outlives_its_source_and_compiler(installed, monkeypatch):
    create_tarball(installed, "cp /bin/true linux")
    kernel = build.ensure_kernel()
    installed.unlink()
    monkeypatch.setenv("PATH", "/nowhere")
    assert build.ensure_kernel() == kernel
    monkeypatch.setattr("testbed.engines.virtual.kernel.recipe.PATCH", build.PATCH)  # a different patch
    assert lookup.find_kernel() is None


def test_explicit_source_overrides_bundled_kernel_which_overrides_cache(installed, tmp_path):
    create_tarball(installed, "cp /bin/true linux")
    shutil.copytree(build.ensure_kernel().parent, lookup.BUNDLED_KERNEL.parent)
    assert lookup.find_kernel() == lookup.BUNDLED_KERNEL
    kernel = build.ensure_kernel(source=create_tarball(tmp_path / "mine.tar.gz", "cp /bin/false linux"))
    assert lookup.find_kernel() == kernel
    assert lookup.read_metadata(kernel)["source"] == "mine.tar.gz"


@pytest.mark.exhaustive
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


def test_falls_back_to_plain_gcc(installed):
    makefile = MAKEFILE + "%.o:\n\t@true\n"
    create_tarball(installed, "echo $(CC) >>../compilers; test '$(CC)' = cc && cp /bin/true linux", makefile=makefile)
    compilers = build.ensure_kernel().parents[1] / "compilers"
    assert compilers.read_text().splitlines() == ["sh compile.sh", "cc"]


@pytest.mark.parametrize(
    ("prologue", "expected"),
    [("", b"with header"), ("#define OPTION\n#include <linux/fs.h>\n", b"plain"), ("char common;\n", b"plain")],
)
def test_precompiled_header_is_omitted_if_a_file_configures_or_contradicts_it(tmp_path, prologue, expected):
    for directory in ("fs", "linux"):
        (tmp_path / directory).mkdir()
    (tmp_path / "linux/fs.h").touch()
    (tmp_path / "precompiled-core-O2.h").write_text('extern int common;\n#define MODE "with header"\n')
    code = '#ifndef MODE\n#define MODE "plain"\n#endif\nchar name[] = KBUILD_MODNAME MODE;\n'
    (tmp_path / "fs/a.c").write_text(prologue + code)
    arguments = ["-I.", "-D__KERNEL__", '-DKBUILD_MODNAME="a:"', "-c", "-o", "fs/a.o", "fs/a.c"]
    subprocess.run(["sh", build.COMPILER_SCRIPT, *arguments], cwd=tmp_path, check=True, timeout=TIMEOUT)
    assert b"a:" + expected in (tmp_path / "fs/a.o").read_bytes()


@pytest.fixture
def old_kernel(installed: Path, tmp_path: Path) -> Path:
    """A cached kernel without iomem.patch. It exits with 1, whereas the same source with that patch exits with 0."""
    create_tarball(installed, "cp /bin/false linux; test ! -e wide || cp /bin/true linux")
    empty = tmp_path / "empty.patch"
    empty.touch()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(build, "IOMEM_PATCH", empty)
        patch.setattr("testbed.engines.virtual.kernel.recipe.IOMEM_PATCH", empty)
        return build.ensure_kernel()


def make_resnet_run(algorithm: str) -> RunSpec:
    """Nine workers share 9 x 5 x 44.7 MB = 2.01 GB. A server raises that above 2 GiB, to 2.23 GB."""
    workload = Workload("digits", "resnet18", 2, 0.1, momentum=0.9)
    return make_small_run(algorithm, network=star(*[Channel(1e9, 0.01)] * 9), workload=workload)


def test_cached_kernel_that_lacks_a_patch_is_rebuilt(old_kernel: Path) -> None:
    assert subprocess.call([old_kernel], timeout=TIMEOUT) == 1
    assert lookup.find_kernel() is None
    kernel = require_kernel([make_small_run()])
    assert subprocess.call([kernel], timeout=TIMEOUT) == 0
    assert lookup.list_cached_kernels() == [kernel]


def test_named_old_kernel_refuses_only_large_runs(old_kernel: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TESTBED_KERNEL", str(old_kernel))
    assert require_kernel([make_resnet_run("adpsgd")]) == old_kernel
    with pytest.raises(UserError, match=r"TESTBED_KERNEL: small needs more than 2 GiB .* unset it"):
        require_kernel([make_resnet_run("ssgd")])


def test_named_copy_of_a_current_kernel_accepts_large_runs(installed, tmp_path, monkeypatch):
    create_tarball(installed, "cp /bin/true linux")
    kernel = shutil.copytree(build.ensure_kernel().parent, tmp_path / "copy") / "linux"
    monkeypatch.setenv("TESTBED_KERNEL", str(kernel))
    assert require_kernel([make_resnet_run("ssgd")]) == kernel
    kernel.with_name("build.json").unlink()
    assert require_kernel([make_resnet_run("ssgd")]) == kernel


def test_compilers_respect_the_cpu_quota(tmp_path, monkeypatch):
    (tmp_path / "cpu.max").write_text("300000 100000")
    monkeypatch.setattr(resources, "_CGROUP", tmp_path)
    monkeypatch.setattr(os, "sched_getaffinity", lambda _: set(range(128)))
    words = []

    def stream(*command):
        words.extend(command)
        return ()

    build._make(SimpleNamespace(cwd=tmp_path, stream=stream), print)
    assert "-j3" in words
