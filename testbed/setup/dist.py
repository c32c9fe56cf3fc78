"""Release files, written to `dist/` by `make dist`: `python -m testbed.setup.dist [DIRECTORY]`.

The Linux wheel contains a GPL-2.0 kernel that is statically linked with glibc (LGPL-2.1). Both licences require the
corresponding source to accompany it, so the wheel is never written without that archive.
"""

import json
import shutil
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path
from typing import Any

from testbed.engines.virtual.kernel.build import build_kernel, lock_build, query_libc_version
from testbed.engines.virtual.kernel.lookup import BUNDLED_KERNEL, METADATA_FILE, list_cached_kernels, read_metadata
from testbed.engines.virtual.kernel.progress import LineProgress
from testbed.engines.virtual.kernel.recipe import require_platform, require_tools
from testbed.errors import UserError
from testbed.paths import IMPORT_ROOT
from testbed.system.downloads.debian import open_mirror
from testbed.system.downloads.files import DownloadError, hash_file

PLATFORM_TAG = "manylinux_2_17_x86_64"
"""The kernel is static, so any glibc would do. This is the oldest tag for which the dependencies have wheels."""
TIMEOUT = 900.0
"""Timeout of a packaging command, in seconds."""
LIBC_LICENCES = ("COPYING.LIB", "LICENSES")
NOTICE = """\
{wheel} contains {binary}: Linux {version} (GPL-2.0-only) with
guest.patch and iomem.patch, statically linked with glibc {libc} (LGPL-2.1-or-later).

The corresponding source is {archive}, which must be distributed with the wheel. It contains:

  {tarball}: the unmodified kernel source (SHA-256 {tarball_sha256})
  glibc/: Debian's source package of glibc
  {sdist}: the patches, the configuration and the build scripts, in testbed/engines/virtual/kernel/

To rebuild the kernel, or to relink it with the glibc that is installed, unpack {sdist} and run there:

  python3 -m testbed.engines.virtual.kernel --source ../{tarball}

Toolchain: {toolchain}
"""


def build_dist(target: Path) -> list[Path]:
    """Write the sdist, the pure wheel, the Linux wheel and its corresponding source, and return their paths.

    Raises:
        UserError: If a file cannot be built. The sdist and the pure wheel are kept.
    """
    target.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix=".build-", dir=target) as name:
        staging = Path(name)
        _run("build", "--outdir", str(staging), str(IMPORT_ROOT))
        sdist, pure_wheel = (_publish(next(staging.glob(pattern)), target) for pattern in ("*.tar.gz", "*.whl"))
        kernel = _find_distributable_kernel()
        metadata = read_metadata(kernel)
        source_dir = staging / f"{sdist.name.removesuffix('.tar.gz')}-kernel-source"
        _collect_source(source_dir, metadata, sdist)
        notice = NOTICE.format(
            **{**metadata, "tarball": Path(metadata["tarball"]).name}, toolchain="; ".join(metadata["tools"]),
            wheel=pure_wheel.name.replace("-any.", f"-{PLATFORM_TAG}."), binary=BUNDLED_KERNEL.relative_to(IMPORT_ROOT),
            archive=f"{source_dir.name}.tar", sdist=sdist.name,
        )  # fmt: skip
        (source_dir / "README").write_text(notice)
        licences = {"NOTICE": notice.encode(), **_read_libc_licences(source_dir / "glibc")}
        linux_wheel = _add_kernel(pure_wheel, kernel, licences, staging)
        archive = shutil.make_archive(str(source_dir), "tar", staging, source_dir.name, owner="root", group="root")
        return [sdist, pure_wheel, _publish(Path(archive), target), _publish(linux_wheel, target)]


def _publish(file: Path, target: Path) -> Path:
    return file.replace(target / file.name)


def _find_distributable_kernel() -> Path:
    """Return a cached kernel whose kernel source and C library are still present, building one if necessary."""
    require_platform()
    require_tools()
    if not (libc := query_libc_version()):
        raise UserError("the Linux wheel must ship the source of Debian's glibc; run make dist on Debian")
    for kernel in list_cached_kernels():
        metadata = read_metadata(kernel)
        tarball = Path(metadata["tarball"])
        if metadata["libc"] == libc and tarball.is_file() and hash_file(tarball) == metadata["tarball_sha256"]:
            return kernel
    with lock_build(progress := LineProgress()) as lock:
        return build_kernel(lock, progress, rebuild=True)


def _collect_source(directory: Path, metadata: dict[str, Any], sdist: Path) -> None:
    (directory / "glibc").mkdir(parents=True)
    for file in (metadata["tarball"], sdist):
        shutil.copy(file, directory)
    try:
        with open_mirror(kind="deb-src") as mirror:
            mirror.download_source("glibc", metadata["libc"], directory / "glibc")
    except DownloadError as error:
        hint = "use Debian, and upgrade libc6-dev if the mirror no longer has this version"
        raise UserError(f"the source of glibc {metadata['libc']} is unavailable: {error}; {hint}") from None


def _read_libc_licences(source_dir: Path) -> dict[str, bytes]:
    licences = {}
    with tarfile.open(next(source_dir.glob("glibc_*.orig.tar.?z"))) as archive:
        for member in archive:
            if (name := member.name.partition("/")[2]) in LIBC_LICENCES and (file := archive.extractfile(member)):
                licences[f"glibc-{name}"] = file.read()
            if len(licences) == len(LIBC_LICENCES):
                return licences
    raise UserError(f"{source_dir}: the glibc source lacks one of {', '.join(LIBC_LICENCES)}; update LIBC_LICENCES")


def _add_kernel(pure_wheel: Path, kernel: Path, licences: dict[str, bytes], staging: Path) -> Path:
    """Repack a wheel with the kernel, its licences and the platform tag."""
    _run("wheel", "unpack", "--dest", str(staging / "unpacked"), str(pure_wheel))
    root = next((staging / "unpacked").iterdir())
    binary = root / BUNDLED_KERNEL.relative_to(IMPORT_ROOT)
    binary.parent.mkdir(exist_ok=True)
    shutil.copy(kernel, binary)
    public = {key: value for key, value in read_metadata(kernel).items() if key not in ("tarball", "selected")}
    binary.with_name(METADATA_FILE).write_text(json.dumps(public, indent=2) + "\n")
    info = next(root.glob("*.dist-info"))
    for name, content in licences.items():
        (info / "licenses" / name).write_bytes(content)
    licence_files = "".join(f"License-File: {name}\n" for name in licences)
    _replace(info / "METADATA", "License-Expression: ", f"{licence_files}License-Expression: LGPL-2.1-or-later AND ")
    _replace(info / "WHEEL", "Tag: py3-none-any", f"Tag: py3-none-{PLATFORM_TAG}")
    _replace(info / "WHEEL", "Root-Is-Purelib: true", "Root-Is-Purelib: false")
    _run("wheel", "pack", "--dest-dir", str(staging), str(root))
    return next(staging.glob("*.whl"))


def _replace(file: Path, old: str, new: str) -> None:
    before, found, after = file.read_text().partition(old)
    if not found:
        raise UserError(f'{file.name} of the wheel lacks "{old}"; the build backend has changed its output')
    file.write_text(before + new + after)


def _run(module: str, *arguments: str) -> None:
    command = [sys.executable, "-m", module, *arguments]
    result = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT, check=False)
    if result.returncode:
        raise UserError(f"python -m {module} failed:\n{result.stdout}{result.stderr}")


def main(target: str = "dist") -> int:
    """Build the release files and list them. Return 2 if one cannot be built."""
    try:
        files = build_dist(Path(target))
    except UserError as error:
        print(error, file=sys.stderr)
        return 2
    for file in files:
        print(f"{file.stat().st_size / 1e6:7.1f} MB  {file}")
    return 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
