"""Remedies for parts that this machine's kernel lacks: a module to load, a package to install, or another kernel."""

from __future__ import annotations

import os
import platform
from dataclasses import dataclass
from pathlib import Path

from testbed.engines.host.checks import as_root
from testbed.engines.host.resources import is_container

RED_HAT = {"fedora", "rhel", "centos", "rocky", "almalinux"}
ANOTHER_KERNEL = "this kernel was built without it; the virtual engine has its own"


@dataclass(frozen=True)
class Kernel:
    """The facts about the running kernel that decide how a missing part can be added."""

    release: str
    loads_modules: bool
    """Whether it was built with support for modules."""
    locked: bool
    """Whether loading modules is disabled until the next boot."""
    contained: bool
    """Whether this is a container, whose modules are its host's."""
    distributions: frozenset[str]
    """IDs from os-release: this distribution's and those that it is like."""
    modules: Path = Path("/lib/modules")


def this_kernel() -> Kernel:
    """Return the facts about the kernel that runs here."""
    locked = Path("/proc/sys/kernel/modules_disabled")
    return Kernel(
        release=os.uname().release,
        loads_modules=Path("/proc/modules").exists(),
        locked=locked.exists() and locked.read_text().strip() == "1",
        contained=is_container(),
        distributions=_distributions(),
    )


def _distributions() -> frozenset[str]:
    try:
        release = platform.freedesktop_os_release()
    except OSError:
        return frozenset()
    return frozenset(f"{release.get('ID', '')} {release.get('ID_LIKE', '')}".split())


def remedy(module: str, kernel: Kernel) -> str:
    """Return what makes `module` available, given that the kernel could not load it by itself."""
    load = as_root(f"modprobe {module}")
    folder = kernel.modules / kernel.release
    if not kernel.loads_modules:
        return ANOTHER_KERNEL
    if kernel.locked:
        keep = f"sh -c 'echo {module} >> /etc/modules-load.d/wan-testbed.conf'"
        return f"{as_root(keep)}, then restart the machine: its kernel loads no more modules until then"
    if kernel.contained:
        return f"on the machine itself, outside this container: sudo modprobe {module}"
    if any(folder.rglob(f"{module}.ko*")):
        return load
    if not folder.is_dir() and kernel.modules.is_dir() and any(kernel.modules.iterdir()):
        return f"restart the machine: the modules of its kernel {kernel.release} were replaced by an update"
    if folder.is_dir() and "ubuntu" in kernel.distributions:
        return f"{as_root(f'apt-get install linux-modules-extra-{kernel.release}')} && {load}"
    if folder.is_dir() and kernel.distributions & RED_HAT:
        return f"{as_root(f'dnf install kernel-modules-extra-{kernel.release}')} && {load}"
    return ANOTHER_KERNEL
