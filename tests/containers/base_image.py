"""The image that the Dockerfile starts from, made here where none can be pulled."""

from __future__ import annotations

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from testbed.paths import cache_folder
from tests.containers.daemon import Daemon

NAME = "debian:bookworm-slim"
SUITE = "bookworm"
CERTIFICATES = Path("/etc/ssl/certs/ca-certificates.crt")
UNREAD = ("/usr/share/doc/*", "/usr/share/man/*", "/usr/share/locale/*")


class NoBaseImage(Exception):
    """It can neither be pulled nor made; the message says why."""


def provide_base_image(daemon: Daemon) -> None:
    """See to it that the daemon has the base image."""
    if daemon.docker("image", "inspect", NAME).returncode == 0:
        return
    pulled = daemon.docker("pull", "--quiet", NAME, limit=300)
    if pulled.returncode == 0:
        return
    if os.getuid() != 0 or shutil.which("mmdebstrap") is None:
        raise NoBaseImage(f"{pulled.stderr.strip()}, and {NAME} can be made only by root where mmdebstrap is installed")
    with tempfile.TemporaryDirectory(prefix="wan-testbed-base-") as folder:
        _make(daemon, Path(folder))


def _make(daemon: Daemon, folder: Path) -> None:
    """Build it from the distribution's packages."""
    archive, own = folder / "base.tar", folder / "own"
    _from_this_machine(own)
    command = [
        "mmdebstrap", "--quiet", "--variant=minbase", "--include=ca-certificates", "--dpkgopt=force-unsafe-io",
        *(f"--dpkgopt=path-exclude={path}" for path in UNREAD),
        f"--customize-hook=sync-in {own} /", SUITE, str(archive),
    ]  # fmt: skip
    made = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=600, check=False)
    if made.returncode:
        raise NoBaseImage(f"mmdebstrap could not make {NAME}: {made.stderr.strip()}")
    imported = daemon.docker("import", str(archive), NAME)
    if imported.returncode:
        raise NoBaseImage(f"docker could not import {NAME}: {imported.stderr.strip()}")


def _from_this_machine(folder: Path) -> None:
    """What an image that is built here needs of this machine: whom it trusts, how apt gets packages, and its kernel.

    The Dockerfile compiles the guest's kernel unless it finds one of the same recipe, as `make setup` does.
    """
    certificates = folder / CERTIFICATES.relative_to("/")
    certificates.parent.mkdir(parents=True)
    shutil.copy(CERTIFICATES, certificates)
    apt = folder / "etc/apt/apt.conf.d/90this-machine"
    apt.parent.mkdir(parents=True)
    apt.write_text(subprocess.run(["apt-config", "dump", "Acquire"], capture_output=True, text=True, check=True).stdout)
    for kernel in cache_folder().glob("kernel-*/linux"):
        shutil.copytree(kernel.parent, folder / "var/cache/wan-testbed" / kernel.parent.name)
