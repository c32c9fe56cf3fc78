"""A file system without `flock`, such as Lustre with `noflock`, for a command and all its processes."""

import subprocess
from pathlib import Path

from tests.support.timeout import TIMEOUT

_SOURCE = r"""
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

int flock(int fd, int operation) {
    char link[64], path[4096] = "";
    sprintf(link, "/proc/self/fd/%d", fd);
    if (readlink(link, path, sizeof path - 1) > 0 && strstr(path, ROOT) == path) {
        errno = ENOSYS;
        return -1;
    }
    return syscall(SYS_flock, fd, operation);
}
"""


def build_library(path: Path, root: str) -> None:
    """Build a library for LD_PRELOAD, with which `flock` fails below `root`."""
    command = ["gcc", "-shared", "-fPIC", f'-DROOT="{root}"', "-x", "c", "-", "-o", str(path)]
    subprocess.run(command, input=_SOURCE, text=True, check=True, timeout=TIMEOUT)
