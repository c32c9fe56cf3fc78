"""Suggested fixes for missing host kernel modules."""

import os
import platform
from dataclasses import dataclass
from pathlib import Path

from testbed.system.checks import add_sudo
from testbed.system.resources import is_container

RED_HAT = {"fedora", "rhel", "centos", "rocky", "almalinux"}
UNSUPPORTED_HINT = "this kernel was built without it; use --engine virtual, which provides a guest kernel"


@dataclass(frozen=True)
class KernelInfo:
    """Properties of the running kernel that determine how a module can be added."""

    release: str
    supports_modules: bool
    """Whether the kernel supports loadable modules."""
    modules_disabled: bool
    """Whether loading modules is disabled until the next boot."""
    in_container: bool
    """Whether this process is in a container, where modules must be loaded on the host."""
    distributions: frozenset[str]
    """The ID and ID_LIKE values from os-release."""
    modules_root: Path = Path("/lib/modules")


def get_kernel_info() -> KernelInfo:
    """Inspect the running kernel."""
    sysctl = Path("/proc/sys/kernel/modules_disabled")
    return KernelInfo(
        release=os.uname().release,
        supports_modules=Path("/proc/modules").exists(),
        modules_disabled=sysctl.exists() and sysctl.read_text().strip() == "1",
        in_container=is_container(),
        distributions=_read_distributions(),
    )


def _read_distributions() -> frozenset[str]:
    try:
        release = platform.freedesktop_os_release()
    except OSError:
        return frozenset()
    return frozenset(f"{release.get('ID', '')} {release.get('ID_LIKE', '')}".split())


def suggest_module_fix(module: str, kernel: KernelInfo) -> str:
    """Return the fix for a module that the kernel could not load automatically."""
    modprobe = add_sudo(f"modprobe {module}")
    module_dir = kernel.modules_root / kernel.release
    if not kernel.supports_modules:
        return UNSUPPORTED_HINT
    if kernel.modules_disabled:
        persist = f"sh -c 'echo {module} >> /etc/modules-load.d/wan-testbed.conf'"
        return f"{add_sudo(persist)}, then restart the machine: module loading is disabled until the next boot"
    if kernel.in_container:
        return f"on the host, outside this container: sudo modprobe {module}"
    if any(module_dir.rglob(f"{module}.ko*")):
        return modprobe
    if not module_dir.is_dir() and kernel.modules_root.is_dir() and any(kernel.modules_root.iterdir()):
        return f"restart the machine: the modules of its kernel {kernel.release} were replaced by an update"
    if module_dir.is_dir() and "ubuntu" in kernel.distributions:
        return f"{add_sudo(f'apt-get install linux-modules-extra-{kernel.release}')} && {modprobe}"
    if module_dir.is_dir() and kernel.distributions & RED_HAT:
        return f"{add_sudo(f'dnf install kernel-modules-extra-{kernel.release}')} && {modprobe}"
    return UNSUPPORTED_HINT
