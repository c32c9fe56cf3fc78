"""A current Docker Compose client. Debian 12 packages only the retired Compose 1."""

import re
import shutil
import subprocess
import tempfile
from functools import cache
from pathlib import Path

from testbed.paths import get_cache_dir

PROGRAM = "docker-compose"
OLDEST_MAJOR = 2
INSTALLERS = ("micromamba", "mamba", "conda")
INSTALL_TIMEOUT = 600


class ComposeError(Exception):
    """A current Compose is neither installed nor installable."""


@cache
def ensure_compose() -> tuple[str, ...]:
    """Return the command of Compose 2 or later, installing it into the cache directory if necessary."""
    cached = get_cache_dir() / "compose" / PROGRAM
    for command in (("docker", "compose"), (PROGRAM,), (str(cached),)):
        if is_current(command):
            return command
    _install(cached)
    if not is_current((str(cached),)):
        raise ComposeError(f"{cached} is not Compose {OLDEST_MAJOR} or later; install Docker's Compose plugin")
    return (str(cached),)


def is_current(command: tuple[str, ...]) -> bool:
    """Return whether `command` runs Compose 2 or later. conda-forge's build reports its version as `dev`."""
    try:
        result = _run([*command, "version", "--short"], timeout=30)
    except OSError, subprocess.SubprocessError:
        return False
    major = re.match(r"v?(\d+)\.", result.stdout)
    return major is None or int(major[1]) >= OLDEST_MAJOR


def _install(target: Path) -> None:
    """Install conda-forge's build, which is a single executable, as `target`."""
    installer = next(filter(shutil.which, INSTALLERS), None)
    if installer is None:
        raise ComposeError(
            f"Compose {OLDEST_MAJOR} or later is not installed; install it, or one of {', '.join(INSTALLERS)}"
        )
    target.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=target.parent) as folder:
        prefix = Path(folder, "environment")
        options = ["--yes", "--quiet", "--prefix", str(prefix), "--override-channels", "--channel", "conda-forge"]
        try:
            _run([installer, "create", *options, f"{PROGRAM}>={OLDEST_MAJOR}"], timeout=INSTALL_TIMEOUT)
        except (subprocess.CalledProcessError, subprocess.TimeoutExpired) as error:
            raise ComposeError(f"{installer} could not install {PROGRAM}: {error.stderr or error}") from None
        Path(shutil.copy(prefix / "bin" / PROGRAM, folder)).replace(target)


def _run(command: list[str], timeout: float) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=timeout, check=True
    )
