"""What guests need of this machine: the processor, their kernel, and two rights that ordinary programs have."""

from __future__ import annotations

import os
import platform
import shutil
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

from testbed.engines.emulated.checks import mininet, switches
from testbed.engines.emulated.workdirs import NoPlaceForGuests, refuse_spaces, temporary_root
from testbed.engines.host.checks import Need, as_root
from testbed.engines.host.dependencies import python_need
from testbed.engines.host.resources import is_container
from testbed.engines.virtual.kernel.build import find_kernel
from testbed.engines.virtual.kernel.configuration import lost_options
from testbed.engines.virtual.kernel.recipe import FRAGMENT, KernelError, read_recipe
from testbed.paths import SETUP

LEAST_ROOM = 512 * 2**20
"""free bytes for the memory of a guest, which is a file; a small run takes most of them."""
TIMEOUT = 10.0
"""seconds for programs that normally answer at once."""
OTHER_FOLDERS = ("/var/tmp", "~", ".")
"""Folders that often allow programs to be run where the usual temporary ones do not."""
_UNSET_KERNEL = "unset TESTBED_KERNEL"
YAMA = Path("/proc/sys/kernel/yama/ptrace_scope")
_TRACE_ME = "import ctypes, os, sys; c = ctypes.CDLL(None, use_errno=True)\n"
_TRACE_ME += "sys.exit(os.strerror(ctypes.get_errno()) if c.ptrace(0, 0, 0, 0) else 0)"


def needs() -> list[Need]:
    """Return everything that can be checked without booting a guest."""
    if sys.platform != "linux" or platform.machine() != "x86_64":
        found = f"this is {platform.system()} on {platform.machine()}"
        return [python_need(), Need("Linux on x86-64", False, found, "use the sim engine: --engine sim")]
    return [python_need(), mininet(), kernel_need(), _memory_folder(), _ptrace(), switches()]


def kernel_need() -> Need:
    """Check that the guests' kernel is built, and with the options that guests rely on."""
    what = "the guests' kernel"
    try:
        kernel = find_kernel()
        if kernel is None:
            read_recipe()  # raises if something is missing to build it
            return Need(what, False, "it is not built yet", SETUP)
    except KernelError as error:
        found, _, _ = str(error).partition(". ")
        return Need(what, False, found, _UNSET_KERNEL if found.startswith("TESTBED_KERNEL") else SETUP)
    done = subprocess.run([kernel, "--showconfig"], capture_output=True, text=True, timeout=TIMEOUT, check=False)
    if lost := lost_options(FRAGMENT.read_text(), done.stdout):
        more = f" and {len(lost) - 1} more options" if lost[1:] else ""
        return Need(what, False, f"{kernel} was built without {lost[0]}{more}", kernel_remedy(kernel))
    return Need(what, True, _version(done.stdout))


def kernel_remedy(kernel: Path) -> str:
    """Return the command that replaces `kernel`, which does not work."""
    return _UNSET_KERNEL if os.environ.get("TESTBED_KERNEL") else f"rm {kernel} && {SETUP}"


def _version(configuration: str) -> str:
    """Return the version from the third line: "# Linux/um 6.1.194 Kernel Configuration"."""
    return next((word for word in configuration.split()[:20] if word[:1].isdigit()), "works")


def _memory_folder() -> Need:
    """Check the folder for the guests' memory."""
    what = "a folder that programs can run from, for the guests' memory"
    try:
        folder = temporary_root()
        with suppress(KernelError):  # `kernel_need` reports that
            refuse_spaces(find_kernel() or folder)
    except NoPlaceForGuests as error:
        found, _, remedy = str(error).partition("; ")
        return Need(what, False, found, remedy if "space" in found else _folder_remedy())
    except FileNotFoundError:  # a container that can write nowhere
        return Need(what, False, "no temporary folder can be written to", _folder_remedy())
    free = shutil.disk_usage(folder).free
    if free < LEAST_ROOM:
        return Need(what, False, f"{folder} has only {free / 1e6:.0f} MB left", _folder_remedy())
    return Need(what, True, f"{folder}, {free / 1e9:.1f} GB free")


def _folder_remedy() -> str:
    for name in OTHER_FOLDERS:
        folder = Path(os.path.expanduser(name)).resolve()
        usable = os.access(folder, os.W_OK) and not os.statvfs(folder).f_flag & os.ST_NOEXEC
        if usable and shutil.disk_usage(folder).free >= LEAST_ROOM:
            return f"export TMPDIR={folder}"
    if is_container():
        return "start the container with --tmpfs /tmp:exec"
    return as_root("mount -o remount,exec /tmp")


def _ptrace() -> Need:
    """Check that processes can be traced, as a guest's kernel does, with a child that asks this process to trace it."""
    what = "ptrace, with which a guest's kernel runs its processes"
    command = [sys.executable, "-S", "-c", _TRACE_ME]
    done = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT, check=False)
    if not done.returncode:
        return Need(what, True, "works")
    if YAMA.exists() and YAMA.read_text().strip() in ("2", "3"):
        setting = "kernel.yama.ptrace_scope=1"
        remedy = as_root(f"sysctl {setting}")
        if YAMA.read_text().strip() == "3":
            remedy = f"set {setting} in a file in /etc/sysctl.d and restart the machine, which locks it until then"
    elif is_container():
        remedy = "start the container with --cap-add SYS_PTRACE"
    else:
        remedy = "run this outside the sandbox that forbids it"
    return Need(what, False, done.stderr.strip(), remedy)
