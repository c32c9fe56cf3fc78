"""Host checks for the virtual engine: architecture, guest kernel, executable mappings and ptrace."""

import os
import platform
import select
import shutil
import subprocess
import sys
from contextlib import closing, suppress
from pathlib import Path

from testbed.engines.emulated.checks import check_mininet, check_sdn
from testbed.engines.virtual.kernel.configuration import find_missing_options
from testbed.engines.virtual.kernel.lookup import find_kernel
from testbed.engines.virtual.kernel.recipe import FRAGMENT, KernelError, require_tools
from testbed.paths import SETUP_COMMAND, get_cache_dir
from testbed.record.provenance.environment import read_kernel_banner
from testbed.system.atomic_write import write_atomically
from testbed.system.checks import Check, add_sudo
from testbed.system.dependencies import check_python
from testbed.system.resources import is_container
from testbed.system.workdirs import GuestPathError, find_temp_root, validate_guest_paths
lazy from testbed.engines.emulated.status import RESULTS_DIR
lazy from testbed.engines.virtual.guest import Guest

MIN_FREE_SPACE = 512 * 2**20
"""Minimum free bytes for the file that backs guest memory. A small run uses most of this."""
TIMEOUT = 10.0
"""Timeout of check subprocesses, in seconds."""
BOOT_TIMEOUT = 60.0
"""Seconds that a guest may take to boot. It needs less than one."""
FALLBACK_DIRS = ("/var/tmp", "~", ".")
"""Directories to suggest if the usual temporary directories are unsuitable."""
_UNSET_KERNEL = "unset TESTBED_KERNEL"
PTRACE_SCOPE = Path("/proc/sys/kernel/yama/ptrace_scope")
_TRACE_ME = "import ctypes, os, sys; c = ctypes.CDLL(None, use_errno=True)\n"
_TRACE_ME += "sys.exit(os.strerror(ctypes.get_errno()) if c.ptrace(0, 0, 0, 0) else 0)"


def check_requirements() -> list[Check]:
    """Run all checks that do not require booting a guest."""
    if platform.system() != "Linux" or platform.machine() != "x86_64":
        status = f"this is {platform.system()} on {platform.machine()}"
        return [check_python(), Check("Linux on x86-64", False, status, "use the sim engine: --engine sim")]
    return [check_python(), check_mininet(), check_kernel(), _check_temp_dir(), check_ptrace(), check_sdn()]


def check_kernel() -> Check:
    """Check that the guest kernel is built and has the required options."""
    label = "guest kernel"
    try:
        kernel = find_kernel()
        if kernel is None:
            require_tools()
            return Check(label, False, "not built yet", SETUP_COMMAND)
    except KernelError as error:
        return Check(label, False, error.cause, _UNSET_KERNEL if os.environ.get("TESTBED_KERNEL") else error.hint)
    proc = subprocess.run([kernel, "--showconfig"], capture_output=True, text=True, timeout=TIMEOUT, check=False)
    if missing := find_missing_options(FRAGMENT.read_text(), proc.stdout):
        suffix = f" and {len(missing) - 1} more options" if missing[1:] else ""
        return Check(label, False, f"{kernel} was built without {missing[0]}{suffix}", suggest_kernel_fix(kernel))
    if banner := read_kernel_banner(kernel):
        return Check(label, True, f"{banner['release']} built with {banner['compiler']}")
    return Check(label, True, "works")


def suggest_kernel_fix(kernel: Path) -> str:
    """Return the command that replaces a broken kernel."""
    return _UNSET_KERNEL if os.environ.get("TESTBED_KERNEL") else f"rm {kernel} && {SETUP_COMMAND}"


def _check_temp_dir() -> Check:
    """Check the directory that backs guest memory."""
    label, path = "executable temporary directory, for guest memory", None
    try:
        path = find_temp_root()
        with suppress(KernelError):  # reported by `check_kernel`
            validate_guest_paths(find_kernel() or path)
    except GuestPathError as error:
        return Check(label, False, error.cause, error.hint if path else _suggest_temp_dir())
    except FileNotFoundError:  # read-only container
        return Check(label, False, "no writable temporary directory", _suggest_temp_dir())
    free = shutil.disk_usage(path).free
    if free < MIN_FREE_SPACE:
        return Check(label, False, f"{path} has only {free / 1e6:.0f} MB free", _suggest_temp_dir())
    return Check(label, True, f"{path}, {free / 1e9:.1f} GB free")


def _suggest_temp_dir() -> str:
    for name in FALLBACK_DIRS:
        path = Path(os.path.expanduser(name)).resolve()
        usable = os.access(path, os.W_OK) and not os.statvfs(path).f_flag & os.ST_NOEXEC
        if usable and shutil.disk_usage(path).free >= MIN_FREE_SPACE:
            return f"export TMPDIR={path}"
    if is_container():
        return "start the container with --tmpfs /tmp:exec"
    return add_sudo("mount -o remount,exec /tmp")


def check_boot(kernel: Path) -> Check:
    """Check that a guest boots and runs Python. Success is cached until the host, sandbox or kernel changes."""
    label, stamp, status = "a guest that boots", get_cache_dir() / "booted", kernel.stat()
    key = ""
    with suppress(OSError):
        sandbox = [line for line in Path("/proc/self/status").read_text().splitlines() if line.startswith("Seccomp")]
        host = Path("/proc/sys/kernel/random/boot_id").read_text(), os.readlink("/proc/self/ns/pid"), sandbox
        key = repr((host, str(kernel), status.st_size, status.st_mtime_ns, sys.executable))
        if stamp.read_text() == key:
            return Check(label, True, "works")
    with closing(Guest("boot", kernel)) as guest:
        (guest.workdir / "boot.py").write_text(f"open({str(RESULTS_DIR / 'booted')!r}, 'w').close()\n")
        guest.boot(
            "script", {"results": str(guest.workdir), "script": str(RESULTS_DIR / "boot.py"), "arguments": []}, 0
        )
        with open(guest.open_pidfd(), "rb") as exit_fd:
            has_exited = select.select([exit_fd], [], [], BOOT_TIMEOUT)[0]
        if not (guest.workdir / "booted").exists():
            reason = guest.describe_exit() if has_exited else f"the guest did not boot within {BOOT_TIMEOUT:g} s"
            output = guest.tail(1).strip()
            detail = f"{reason} ({output})" if output and "kernel stopped" not in reason else reason
            hint = (
                _UNSET_KERNEL if os.environ.get("TESTBED_KERNEL") else "run it outside any sandbox, on Linux or WSL 2"
            )
            return Check(label, False, detail, hint)
    with suppress(OSError):
        write_atomically(stamp, key)
    return Check(label, True, "works")


def check_ptrace() -> Check:
    """Check that a child process may call PTRACE_TRACEME, which User-Mode Linux relies on."""
    label = "ptrace, for running guest processes"
    command = [sys.executable, "-S", "-c", _TRACE_ME]
    proc = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT, check=False)
    if not proc.returncode:
        return Check(label, True, "works")
    if PTRACE_SCOPE.exists() and PTRACE_SCOPE.read_text().strip() in ("2", "3"):
        setting = "kernel.yama.ptrace_scope=1"
        hint = add_sudo(f"sysctl {setting}")
        if PTRACE_SCOPE.read_text().strip() == "3":
            hint = f"set {setting} in /etc/sysctl.d and reboot; the current value cannot be changed at run time"
    elif is_container():
        hint = "start the container with --cap-add SYS_PTRACE"
    else:
        hint = "run this outside the sandbox that forbids it"
    return Check(label, False, proc.stderr.strip(), hint)
