"""The package version. Its patch number is the commit count, so every commit is an upgrade for pip."""

import re
import subprocess
from functools import cache
from importlib import metadata
from pathlib import Path

SERIES = "0.2"
NAME = "wan-testbed"
_ROOT = Path(__file__).resolve().parents[1]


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
