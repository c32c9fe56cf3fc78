"""Inputs of the kernel build, and the cache key derived from them.

A different compiler or source version shifts virtual times by about 0.1%, so the key covers every input.
"""

from __future__ import annotations

import hashlib
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path

from testbed.errors import UserError
from testbed.paths import SETUP_COMMAND

RECIPE_DIR = Path(__file__).parent
FRAGMENT = RECIPE_DIR / "guest.config"
PATCH = RECIPE_DIR / "guest.patch"
SOURCE_DIR = Path("/usr/src")

# Required tools and the packages that provide them.
TOOLS = {tool: tool for tool in ("make", "gcc", "flex", "bison", "bc", "patch", "tar", "bzip2")}
TOOLS |= {"ld": "binutils", "strip": "binutils", "xz": "xz-utils"}


class KernelError(UserError):
    """The guest kernel cannot be found or built."""

    def __init__(self, cause: str, hint: str = "") -> None:
        super().__init__(f"{cause}; {hint}" if hint else cause)
        self.cause = cause


@dataclass(frozen=True)
class Source:
    """The distribution's kernel source package."""

    package: str
    version: str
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
        parts = (self.source.package, self.source.version, self.source.tarball.name)
        digest = hashlib.sha256()
        for part in (*parts, self.fragment, self.patch, self.tools):
            digest.update(f"{len(part)}:{part}".encode())
        return digest.hexdigest()[:16]


def read_recipe() -> Recipe:
    """Collect the build inputs on this machine.

    Raises:
        KernelError: If a build dependency is missing.
    """
    missing = sorted({package for tool, package in TOOLS.items() if shutil.which(tool) is None})
    if missing:
        raise KernelError(f"not installed: {' '.join(missing)}", f"run `{SETUP_COMMAND}`")
    tools = f"{_read_first_line('gcc', '--version')}\n{_read_first_line('ld', '--version')}"
    return Recipe(find_source(), FRAGMENT.read_text(), PATCH.read_text(), tools)


def find_source(src_dir: Path = SOURCE_DIR) -> Source:
    """Resolve the linux-source metapackage: 6.1 on Debian 12, 6.8.0 on Ubuntu 24.04."""
    depends = _query_dpkg("${Depends}", "linux-source")
    names = [name for name in depends.replace(",", " ").split() if name.startswith("linux-source-")]
    if not names:
        raise KernelError("the package linux-source is not installed", f"run `{SETUP_COMMAND}`")
    package = names[0]
    version = _query_dpkg("${Version}", package)
    # Debian installs the tarball directly in this directory; Ubuntu uses a subdirectory and may add a symlink.
    roots = [src_dir, src_dir / package]
    for tarball in (root / f"{package}.tar{suffix}" for root in roots for suffix in (".xz", ".bz2", ".gz")):
        if version and tarball.is_file():
            return Source(package, version, tarball)
    raise KernelError(f"{package}: source archive not found in {src_dir}", f"run apt-get install --reinstall {package}")


def _query_dpkg(field: str, package: str) -> str:
    """Return a field of a package, or an empty string if it is not installed."""
    command = ["dpkg-query", "-W", "-f", f"${{db:Status-Status}} {field}", package]
    try:
        result = subprocess.run(command, capture_output=True, text=True, check=False)
    except FileNotFoundError:
        raise KernelError("dpkg-query not found: building the kernel requires Debian or Ubuntu") from None
    status, _, value = result.stdout.partition(" ")
    return value if result.returncode == 0 and status == "installed" else ""


def _read_first_line(*command: str) -> str:
    return subprocess.run(command, capture_output=True, text=True, check=True).stdout.splitlines()[0]
