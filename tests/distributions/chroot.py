"""A minimal Debian system in a directory, in which commands run as an ordinary user."""

import os
import shutil
import subprocess
from pathlib import Path

from testbed.system.downloads.debian import list_configured_suites
from tests.support.interpreter import copy_interpreter

UID = 1000
HOME = "/home/user"
PACKAGES = (
    "base-files",
    "ca-certificates",
    "coreutils",
    "libc-bin",
    "libstdc++6",
    "libbz2-1.0",
    "libffi8",
    "liblzma5",
    "libsqlite3-0",
    "libssl3t64",
    "zlib1g",
)
HOST_FILES = ("/etc/hosts", "/etc/resolv.conf", "/etc/ssl/certs/ca-certificates.crt")
# The mounts exist only in the command's mount namespace, so the directory can always be deleted safely.
ENTER = f"""
set -e
root=$1
shift
mount -t proc proc "$root/proc"
mount -t tmpfs tmpfs "$root/dev/shm"
exec chroot --userspec={UID}:{UID} "$root" /usr/bin/env --chdir={HOME} "$@"
"""


class Chroot:
    """A Debian release with the running Python and no compiler."""

    def __init__(self, root: Path) -> None:
        self.root, self.home = root, root / HOME.lstrip("/")

    def bootstrap(self, release: str, *packages: str) -> None:
        """Unpack the system from the host's mirror and create the user.

        The packages' installation scripts would take most of the time, and Python needs only one of their steps.
        """
        mirror = next(uri for uri, suite in list_configured_suites() if "-" not in suite)
        include = ",".join((*PACKAGES, *packages))
        _check_output(["mmdebstrap", "--variant=extract", f"--include={include}", release, str(self.root), mirror])
        _check_output(["chroot", str(self.root), "/usr/sbin/ldconfig"])
        copy_interpreter(self.root)
        for path in HOST_FILES:
            shutil.copyfile(path, self.root / path.lstrip("/"))
        (self.root / "etc/passwd").write_text(f"root:x:0:0::/root:\nuser:x:{UID}:{UID}::{HOME}:\n")
        (self.root / "etc/group").write_text(f"root:x:0:\nuser:x:{UID}:\n")
        self.home.mkdir()
        os.chown(self.home, UID, UID)

    def remove_programs(self) -> None:
        """Delete every program of the distribution except env."""
        for directory in ("usr/bin", "usr/sbin"):
            for program in (self.root / directory).iterdir():
                if program.name != "env":
                    program.unlink()

    def run(self, *command: str, **variables: str) -> str:
        """Run a command in the user's home directory, and return its stdout and stderr."""
        proxies = {name: value for name, value in os.environ.items() if name.lower().endswith("_proxy")}
        env = {
            "HOME": HOME,
            "PATH": "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
            "PIP_CERT": HOST_FILES[-1],
            **proxies,
            **variables,
        }
        return _check_output(["unshare", "--mount", "sh", "-c", ENTER, "sh", str(self.root), *command], env)


def _check_output(command: list[str], env: dict[str, str] | None = None) -> str:
    result = subprocess.run(
        command, env=env, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
        timeout=1500, check=False,
    )  # fmt: skip
    assert result.returncode == 0, result.stdout[-4000:]
    return result.stdout
