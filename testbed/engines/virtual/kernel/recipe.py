"""Inputs of the kernel build, and the cache key derived from them.

A different compiler or source version shifts virtual times slightly, so the key covers every input.
"""

import hashlib
import platform
import shutil
import subprocess
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from testbed.errors import UserError
from testbed.paths import SETUP_COMMAND, get_cache_dir
lazy from testbed.system.downloads.files import hash_file

SERIES = "6.1"
PACKAGE = f"linux-source-{SERIES}"
RECIPE_DIR = Path(__file__).parent
FRAGMENT = RECIPE_DIR / "guest.config"
PATCH = RECIPE_DIR / "guest.patch"
IOMEM_PATCH = RECIPE_DIR / "iomem.patch"
"""Patch that allows more than 2 GiB of shared memory. It must change no run, so `compute_guest_digest` omits it."""
SOURCE_DIR = Path("/usr/src")
TIMEOUT = 120.0
"""Timeout of a toolchain query, in seconds."""

# Required tools and the Debian packages that provide them.
TOOLS = {tool: tool for tool in ("make", "gcc", "flex", "bison", "bc", "patch", "tar")}
TOOLS |= {"ld": "binutils", "strip": "binutils", "xz": "xz-utils"}
_STATIC_LIBC = "libc6-dev"
# For each package manager: its install command, and the package names that differ from Debian's.
_INSTALLERS: dict[str, tuple[str, dict[str, str]]] = {
    "apt-get": ("apt-get install", {}),
    "dnf": ("dnf install", {"xz-utils": "xz", _STATIC_LIBC: "glibc-static"}),
    "zypper": ("zypper install", {"xz-utils": "xz", _STATIC_LIBC: "glibc-devel-static"}),
    "pacman": ("pacman -S", {"xz-utils": "xz", _STATIC_LIBC: "glibc"}),
}


class KernelError(UserError):
    """The guest kernel cannot be found or built."""

    def __init__(self, cause: str, hint: str = "") -> None:
        super().__init__(f"{cause}; {hint}" if hint else cause)
        self.cause, self.hint = cause, hint


@dataclass(frozen=True)
class Source:
    """An archive of the kernel source."""

    package: str
    """Origin of the archive: a package or file name."""
    version: str
    """Identifier of the content: the SHA-256 of the archive."""
    tarball: Path


@dataclass(frozen=True)
class Recipe:
    """All inputs that affect the built kernel."""

    source: Source
    fragment: str
    patch: str
    tools: str  # compiler and linker versions

    def compute_key(self) -> str:
        """Return the cache key as 16 hex digits. It ignores the tarball's directory, which varies by distribution."""
        source = self.source
        return _hash_parts(source.package, source.version, source.tarball.name, self.fragment, self.patch, self.tools)


def compute_guest_digest() -> str:
    """Return a digest of the configuration and `guest.patch`, which determine how a guest behaves."""
    return _hash_parts(FRAGMENT.read_text(), PATCH.read_text())


def read_patches() -> str:
    """Return the text of all patches."""
    return PATCH.read_text() + IOMEM_PATCH.read_text()


def _hash_parts(*parts: str) -> str:
    return hashlib.sha256("".join(f"{len(part)}:{part}" for part in parts).encode()).hexdigest()[:16]


def require_platform() -> None:
    """Raise KernelError unless this machine can run the guest kernel."""
    if (platform.system(), platform.machine()) != ("Linux", "x86_64"):
        system = platform.system().replace("Darwin", "macOS")
        raise KernelError(f"the guest kernel requires Linux on x86-64, but this is {system} on {platform.machine()}")


def read_recipe(source: Source | None = None) -> Recipe:
    """Collect the build inputs on this machine. `source` defaults to the installed source package.

    Raises:
        KernelError: If a build dependency is missing.
    """
    require_tools()
    tools = f"{_read_first_line('gcc', '--version')}\n{_read_first_line('ld', '--version')}"
    return Recipe(source or find_source(), FRAGMENT.read_text(), read_patches(), tools)


def require_tools() -> None:
    """Raise KernelError, naming the packages to install, if a build tool or the static C library is missing."""
    missing = sorted({package for tool, package in TOOLS.items() if shutil.which(tool) is None})
    if "gcc" in missing or ("binutils" not in missing and not _can_link_statically()):
        missing.append(_STATIC_LIBC)
    if missing:
        names, hint = _format_installation(missing)
        build = f"run `{SETUP_COMMAND}` on another machine"
        copy = f"copy its ~/.cache/wan-testbed/kernel-* (6 MB) into {get_cache_dir()}"
        raise KernelError(f"not installed: {names}", f"{hint}; or, without root, {build} and {copy}")


def _format_installation(packages: Sequence[str]) -> tuple[str, str]:
    """Return this distribution's names of Debian packages, and how to install them."""
    for program, (command, renames) in _INSTALLERS.items():
        if shutil.which(program):
            names = " ".join(renames.get(package, package) for package in packages)
            return names, f"run as root: {command} {names}"
    return " ".join(packages), "install these Debian packages or their equivalents"


def _can_link_statically() -> bool:
    with tempfile.TemporaryDirectory() as directory:
        command = ["gcc", "-static", "-x", "c", "-", "-o", f"{directory}/probe"]
        program = b"#include <sys/ptrace.h>\nint main(void) { return 0; }\n"
        return not subprocess.run(command, input=program, capture_output=True, timeout=TIMEOUT, check=False).returncode


def find_source(src_dir: Path = SOURCE_DIR) -> Source:
    """Return the archive of an installed `linux-source-6.1` package.

    Raises:
        KernelError: If there is none.
    """
    for root in (src_dir, src_dir / PACKAGE):
        for tarball in (root / f"{PACKAGE}.tar{suffix}" for suffix in (".xz", ".bz2", ".gz")):
            if tarball.is_file():
                return Source(PACKAGE, hash_file(tarball), tarball)
    raise KernelError(f"not found in {src_dir}")


def _read_first_line(*command: str) -> str:
    return subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT, check=True).stdout.splitlines()[0]
