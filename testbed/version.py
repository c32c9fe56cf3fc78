"""The package version. Its patch number is the commit count, so every commit is an upgrade for pip."""

import hashlib
import re
import subprocess
from contextlib import suppress
from functools import cache
from glob import glob
from importlib import metadata
from pathlib import Path

SERIES = "0.2"
NAME = "wan-testbed"
_PACKAGE = Path(__file__).resolve().parent
_ROOT = _PACKAGE.parent


@cache
def version() -> str:
    """Return the version, such as 0.2.1204, from git, the sdist metadata or the installed metadata."""
    if (_ROOT / ".git").exists():
        command = ["git", "-c", "safe.directory=*", "rev-list", "--count", "HEAD"]
        try:
            result = subprocess.run(command, cwd=_ROOT, capture_output=True, text=True, timeout=10, check=True)
        except OSError, subprocess.SubprocessError:
            return f"{SERIES}.0"  # git is unavailable
        return f"{SERIES}.{int(result.stdout)}"
    if (pkg_info := _ROOT / "PKG-INFO").exists() and (
        match := re.search(r"^Version: (.+)$", pkg_info.read_text(), re.M)
    ):
        return match[1]
    try:
        return metadata.version(NAME)
    except metadata.PackageNotFoundError:
        return f"{SERIES}.0"


@cache
def hash_package() -> str:
    """Return a SHA-256 of the package's source. It tells versions apart, but never makes a run outdated."""
    digest = hashlib.sha256()
    # Strings are several times as fast as paths here.
    for name in sorted(glob("**/*.py", root_dir=_PACKAGE, recursive=True), key=lambda name: name.split("/")):
        with suppress(FileNotFoundError, IsADirectoryError), open(f"{_PACKAGE}/{name}", "rb", buffering=0) as file:
            digest.update(f"{name}\0".encode() + file.read())
    return digest.hexdigest()
