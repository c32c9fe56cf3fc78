"""The Dockerfile's base image, built locally if it cannot be pulled."""

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from testbed.paths import get_cache_dir
from tests.containers.daemon import Daemon
from tests.support.interpreter import IS_SELF_CONTAINED, copy_interpreter

NAME = "python:3.15-slim-bookworm"
SUITE = "bookworm"
CERTIFICATES = Path("/etc/ssl/certs/ca-certificates.crt")
EXCLUDED_PATHS = ("/usr/share/doc/*", "/usr/share/man/*", "/usr/share/locale/*")


class BaseImageError(Exception):
    """The base image can be neither pulled nor built."""


def ensure_base_image(daemon: Daemon) -> None:
    """Pull or build the base image unless the daemon already has it."""
    if daemon.docker("image", "inspect", NAME).returncode == 0:
        return
    pulled = daemon.docker("pull", "--quiet", NAME, timeout=300)
    if pulled.returncode == 0:
        return
    if os.getuid() != 0 or shutil.which("mmdebstrap") is None or not IS_SELF_CONTAINED:
        requirements = "root, mmdebstrap and a Python from uv, conda or pyenv"
        raise BaseImageError(f"{pulled.stderr.strip()}, and building {NAME} requires {requirements}")
    with tempfile.TemporaryDirectory(prefix="wan-testbed-base-") as folder:
        _bootstrap(daemon, Path(folder))


def _bootstrap(daemon: Daemon, folder: Path) -> None:
    """Bootstrap the image from distribution packages and the running Python."""
    archive, overlay = folder / "base.tar", folder / "own"
    _copy_host_files(overlay)
    copy_interpreter(overlay)
    command = [
        "mmdebstrap", "--quiet", "--variant=minbase", "--include=ca-certificates", "--dpkgopt=force-unsafe-io",
        *(f"--dpkgopt=path-exclude={path}" for path in EXCLUDED_PATHS),
        f"--customize-hook=sync-in {overlay} /", SUITE, str(archive),
    ]  # fmt: skip
    result = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=600, check=False)
    if result.returncode:
        raise BaseImageError(f"mmdebstrap could not build {NAME}: {result.stderr.strip()}")
    settings = "ENV PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", f"ENV PIP_CERT={CERTIFICATES}"
    imported = daemon.docker("import", *(f"--change={setting}" for setting in settings), str(archive), NAME)
    if imported.returncode:
        raise BaseImageError(f"docker could not import {NAME}: {imported.stderr.strip()}")


def _copy_host_files(folder: Path) -> None:
    """Copy the host's CA certificates, apt settings and cached guest kernels into `folder`.

    The Dockerfile reuses a kernel with a matching recipe, as `make setup` does.
    """
    certificates = folder / CERTIFICATES.relative_to("/")
    certificates.parent.mkdir(parents=True)
    shutil.copy(CERTIFICATES, certificates)
    apt = folder / "etc/apt/apt.conf.d/90this-machine"
    apt.parent.mkdir(parents=True)
    apt.write_text(subprocess.run(["apt-config", "dump", "Acquire"], capture_output=True, text=True, check=True).stdout)
    for kernel in get_cache_dir().glob("kernel-*/linux"):
        shutil.copytree(kernel.parent, folder / "var/cache/wan-testbed" / kernel.parent.name)
