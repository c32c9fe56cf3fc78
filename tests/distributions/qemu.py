"""A virtual machine with Debian's stock kernel, in QEMU without KVM, disks or a network card.

Its clock counts instructions and skips idle time, so the load of the host cannot affect it. It would also skip ahead
while it waits for a device, which is why all files are in the initramfs.
"""

import base64
import io
import os
import re
import shutil
import subprocess
import tarfile
import tempfile
from collections.abc import Iterable
from pathlib import Path, PurePosixPath

from testbed.paths import get_cache_dir
from testbed.system.downloads.debian import extract_files, open_mirror
from testbed.system.locks import lock_file

PATH = os.pathsep.join([os.environ.get("PATH", os.defpath), "/usr/sbin", "/sbin"])
GUEST_TOOLS = ("chrt", "modprobe", "setpriv", "unshare")
TOOLS = ("qemu-system-x86_64", "busybox", "cpio", "depmod", "dpkg-deb", *GUEST_TOOLS)
METAPACKAGE = "linux-image-amd64"
MODULE_DIRS = ("kernel/net/sched", "kernel/net/ipv4", "kernel/net/ipv6", "kernel/drivers/net")
TIMEOUT = 900
INIT = """#!/bin/busybox sh
/bin/busybox --install -s /applets
export PATH=/tools:/applets
mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t devtmpfs devtmpfs /dev
mkdir /dev/shm
chmod 1777 /tmp /out /dev/shm
echo /tools/modprobe >/proc/sys/kernel/modprobe
sh -e /job >/out/log 2>&1
echo $? >/out/status
tar -cz -C /out . | base64 >/dev/ttyS1
poweroff -f
"""


def run(*command: object, **options) -> str:
    arguments = list(map(str, command))
    options.setdefault("env", {**os.environ, "PATH": PATH})
    result = subprocess.run(arguments, capture_output=True, text=True, timeout=TIMEOUT, check=False, **options)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def find_missing_tools() -> list[str]:
    return [tool for tool in TOOLS if shutil.which(tool, path=PATH) is None]


def fetch_kernel() -> Path:
    """Return a cached directory with `vmlinuz` and the network modules in `lib/modules`."""
    kernel = get_cache_dir() / "stock-kernel"
    kernel.parent.mkdir(parents=True, exist_ok=True)
    with lock_file(kernel.with_suffix(".lock")):
        if not kernel.exists():
            with tempfile.TemporaryDirectory(dir=kernel.parent) as directory:
                staging = Path(directory, "kernel")
                unpack_kernel(download_kernel(Path(directory)), staging)
                staging.rename(kernel)
    return kernel


def download_kernel(directory: Path) -> Path:
    """Download the package of the kernel that the machine's Debian release installs by default."""
    with open_mirror() as mirror:

        def download(name: str) -> Path:
            (directory / name).mkdir()
            return mirror.download(name, mirror.list_versions(name)[0], directory / name)

        dependencies = run("dpkg-deb", "--field", download(METAPACKAGE), "Depends")
        return download(re.findall(r"linux-image-[^\s,]+", dependencies)[0])


def unpack_kernel(package: Path, directory: Path) -> None:
    def is_needed(path: PurePosixPath) -> bool:
        return path.name.startswith(("vmlinuz-", "modules.")) or str(path.parent).endswith(MODULE_DIRS)

    release = run("dpkg-deb", "--field", package, "Package").strip().removeprefix("linux-image-")
    modules = directory / "lib" / "modules" / release
    modules.mkdir(parents=True)
    extract_files(package, is_needed, modules)
    (modules / f"vmlinuz-{release}").rename(directory / "vmlinuz")
    run("depmod", "--basedir", directory, release)


def list_libraries(files: Iterable[Path]) -> set[Path]:
    """Return the shared libraries that `files` depend on."""
    result = subprocess.run(["ldd", *files], capture_output=True, text=True, timeout=TIMEOUT, check=False)
    return set(map(Path, re.findall(r"(/\S+) \(0x", result.stdout)))


def build_root(root: Path, kernel: Path, files: Iterable[Path], job: str) -> None:
    """Create a root file system, in which `files` and their shared libraries have the same paths as on the host."""
    for name in ("applets", "bin", "dev", "out", "proc", "sys", "tmp", "tools"):
        (root / name).mkdir(parents=True)
    tools = {"bin/busybox": "busybox", **{f"tools/{name}": name for name in GUEST_TOOLS}}
    for target, name in tools.items():
        shutil.copy(shutil.which(name, path=PATH), root / target)
    files = set(files)
    binaries = [file for file in files if ".so" in file.suffixes or os.access(file, os.X_OK)]
    for file in files | list_libraries([*binaries, *(root / target for target in tools)]):
        target = root / file.relative_to("/")
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy2(file, target)  # bytecode is valid only with the source's modification time
    shutil.copytree(kernel / "lib", root / "lib", dirs_exist_ok=True)
    (root / "job").write_text(job)
    (root / "init").write_text(INIT)
    run("chmod", "-R", "a+rx", root)


def run_job(job: str, files: Iterable[Path], workdir: Path) -> Path:
    """Run a shell script as root, and return a directory with the files that it wrote to /out."""
    kernel = fetch_kernel()
    root = workdir / "root"
    build_root(root, kernel, files, job)
    initramfs = workdir / "initramfs"
    names = run("find", ".", cwd=root)
    run("cpio", "--create", "--format=newc", "--owner=0:0", "-O", initramfs, cwd=root, input=names)
    shutil.rmtree(root)
    console = workdir / "console"
    archive = workdir / "archive"
    run(
        "qemu-system-x86_64",
        *("-nodefaults", "-display", "none", "-nic", "none", "-no-reboot"),
        *("-accel", "tcg", "-icount", "shift=0,sleep=off", "-cpu", "max,la57=off", "-m", "2G"),
        *("-kernel", kernel / "vmlinuz", "-initrd", initramfs),
        *("-append", "console=ttyS0 quiet panic=-1 mitigations=off cryptomgr.notests"),
        *("-serial", f"file:{console}", "-serial", f"file:{archive}"),
    )
    initramfs.unlink()
    assert archive.stat().st_size, console.read_text()
    output = workdir / "out"
    output.mkdir()
    with tarfile.open(fileobj=io.BytesIO(base64.b64decode(archive.read_bytes()))) as tar:
        for member in filter(tarfile.TarInfo.isfile, tar):
            (output / member.name).parent.mkdir(parents=True, exist_ok=True)
            (output / member.name).write_bytes(tar.extractfile(member).read())
    logs = [file.read_text() for file in (output / "log", *output.rglob("FAILED"))]
    assert (output / "status").read_text() == "0\n", "\n".join(logs)
    return output
