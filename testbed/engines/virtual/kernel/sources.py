"""The origins of the kernel source, in order of preference.

Runs on different kernels are not combined, so every source of `RELEASE` precedes those of other releases.
"""

import tempfile
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from testbed.engines.virtual.kernel.recipe import PACKAGE, SOURCE_DIR, KernelError, Source, find_source
from testbed.paths import get_cache_dir
from testbed.system.downloads.debian import Mirror, extract_files, open_mirror
from testbed.system.downloads.files import DownloadError, download_from_mirrors, hash_file, select_mirrors

RELEASE = "6.1.176"
"""The release of Linux to build. It is in a point release of Debian 12, so security updates do not replace it."""
DEBIAN_RELEASE = "bookworm"
"""The Debian release that ships the kernel series."""
MAX_DEBIAN_VERSIONS = 2
"""Number of packages of other releases to try: normally the latest security update and the version before it."""
UPSTREAM_MIRROR = "https://cdn.kernel.org/pub/linux/kernel"
BACKUP_MIRRORS = (
    "https://sources.buildroot.net/linux",
    "https://www.mirrorservice.org/sites/ftp.kernel.org/pub/linux/kernel/v6.x",
)
"""Other directories with the same tarball. Buildroot's archive does not replicate deletions from kernel.org."""
UPSTREAM_NAME = f"linux-{RELEASE}.tar.xz"
UPSTREAM_SHA256 = "aa19772dba40e9737356c00d0671cdedbe26cc895eff062868f0a1f688ae44f6"
"""Checksum from kernel.org's sha256sums.asc, as recorded in Buildroot's linux.hash."""


def iter_sources(
    file: Path | None, on_stage: Callable[[str], None], on_failure: Callable[[str, str], None]
) -> Iterator[tuple[str, Source]]:
    """Yield the label and archive of each available source. An archive is downloaded only when it is requested.

    Args:
        file: A tarball or a Debian package to try first.
        on_stage: Callback that receives the description of a slow step before it starts.
        on_failure: Callback that receives the label of an unavailable source and the reason.
    """

    def attempt(label: str, fetch: Callable[[], Source]) -> Iterator[tuple[str, Source]]:
        try:
            source = fetch()
        except (KernelError, DownloadError, OSError) as error:
            on_failure(label, str(error))
        else:
            yield label, source

    def attempt_packages(mirror: Mirror, versions: list[str]) -> Iterator[tuple[str, Source]]:
        for version in versions:
            on_stage(f"downloading {PACKAGE} {version} (140 MB)")
            yield from attempt(f"{PACKAGE} {version}", partial(_download_package, mirror, version))

    if file is not None:
        yield from attempt(str(file), partial(_read_file, file))
    with ExitStack() as stack:
        on_stage("reading the Debian mirror's index")
        try:
            mirror = stack.enter_context(open_mirror(DEBIAN_RELEASE))
            versions = mirror.list_versions(PACKAGE)
        except DownloadError as error:
            on_failure(f"Debian 12's {PACKAGE}", str(error))
            versions = []
        preferred = [version for version in versions if version.startswith(f"{RELEASE}-")]
        others = [version for version in versions if version not in preferred]
        if preferred:
            yield from attempt_packages(mirror, preferred[::-1])  # oldest first, so that a new revision changes nothing
        elif others:
            on_failure(f"{PACKAGE} {RELEASE}", "the Debian mirror has only other releases")
        on_stage(f"downloading {UPSTREAM_NAME} (135 MB)")
        yield from attempt(UPSTREAM_NAME, _download_upstream)
        yield from attempt(f"installed {PACKAGE}", partial(find_source, SOURCE_DIR))
        if others:
            yield from attempt_packages(mirror, others[:MAX_DEBIAN_VERSIONS])


def _get_download_dir() -> Path:
    """Return the directory of downloaded archives. They are kept for later builds and for `make dist`."""
    directory = get_cache_dir() / "sources"
    directory.mkdir(parents=True, exist_ok=True)
    return directory


def _read_file(file: Path) -> Source:
    tarball = _unpack_package(file, file.stem) if file.suffix == ".deb" else file.resolve()
    return Source(file.name, hash_file(tarball), tarball)


def _download_package(mirror: Mirror, version: str) -> Source:
    name = f"{PACKAGE}_{version}"
    if not (tarball := _get_download_dir() / f"{name}.tar.xz").is_file():
        with tempfile.TemporaryDirectory(dir=tarball.parent) as directory:
            tarball = _unpack_package(mirror.download(PACKAGE, version, Path(directory)), name)
    return Source(PACKAGE, hash_file(tarball), tarball)


def _unpack_package(package: Path, name: str) -> Path:
    """Extract the source archive of a Debian package into the cache."""
    with tempfile.TemporaryDirectory(dir=_get_download_dir()) as directory:
        files = extract_files(package, lambda path: path.name == f"{PACKAGE}.tar.xz", Path(directory))
        if not files:
            raise KernelError(f"the package does not contain {PACKAGE}.tar.xz")
        return files[0].replace(_get_download_dir() / f"{name}.tar.xz")


def _download_upstream() -> Source:
    roots = select_mirrors("TESTBED_KERNEL_MIRROR", [UPSTREAM_MIRROR])
    mirrors = [f"{root.rstrip('/')}/v6.x" for root in roots]
    if UPSTREAM_MIRROR in roots:
        mirrors += BACKUP_MIRRORS
    directory = _get_download_dir()
    download_from_mirrors(mirrors, {UPSTREAM_NAME: UPSTREAM_SHA256}, directory)
    return Source(UPSTREAM_NAME, UPSTREAM_SHA256, directory / UPSTREAM_NAME)
