"""The system calls for namespaces, mounts and capabilities that the standard library lacks."""

import ctypes
import os
import re
import signal
from pathlib import Path
from typing import NamedTuple

MS_RDONLY = 0x1
MS_NODEV = 0x4
MS_REMOUNT = 0x20
MS_BIND = 0x1000
MS_REC = 0x4000
MS_SLAVE = 0x80000
_CLONE_NEWNS = 0x20000
_CLONE_NEWUTS = 0x4000000
_CLONE_NEWIPC = 0x8000000
_CLONE_NEWUSER = 0x10000000
_CLONE_NEWPID = 0x20000000
_CLONE_NEWNET = 0x40000000
_PR_SET_PDEATHSIG = 1
_PR_SET_DUMPABLE = 4
_PR_SET_NO_NEW_PRIVS = 38
_CAPABILITY_VERSION = 0x20080522
_FILE_CAPABILITIES = 0b11011
"""CAP_CHOWN, CAP_DAC_OVERRIDE, CAP_FOWNER and CAP_FSETID, with which root uses other users' files."""

_libc = ctypes.CDLL(None, use_errno=True)


def _check(result: int, action: str) -> None:
    if result < 0:
        number = ctypes.get_errno()
        raise OSError(number, f"{action}: {os.strerror(number)}")


def _set_option(option: int, value: int) -> None:
    _check(_libc.prctl(option, *map(ctypes.c_ulong, (value, 0, 0, 0))), "prctl")


def die_with_parent() -> None:
    """Have the kernel kill this process when its parent ends."""
    _set_option(_PR_SET_PDEATHSIG, signal.SIGKILL)


def enter_user_namespace() -> None:
    """Gain the privileges for `enter_namespaces`, with the same user and group IDs as before."""
    user = os.geteuid()
    group = os.getegid()
    _check(_libc.unshare(_CLONE_NEWUSER), "creating a user namespace")
    _set_option(_PR_SET_DUMPABLE, 1)  # after setuid, the files below belong to root
    Path("/proc/self/setgroups").write_text("deny")
    Path("/proc/self/uid_map").write_text(f"{user} {user} 1")
    Path("/proc/self/gid_map").write_text(f"{group} {group} 1")


def enter_namespaces(offline: bool) -> None:
    """Enter new mount, UTS and IPC namespaces, and a network namespace if `offline`. The next child has PID 1."""
    flags = _CLONE_NEWNS | _CLONE_NEWUTS | _CLONE_NEWIPC | _CLONE_NEWPID
    if offline:
        flags |= _CLONE_NEWNET
    _check(_libc.unshare(flags), "creating namespaces")


def drop_privileges() -> None:
    """Give up all capabilities but root's access to files. Neither executing a program nor `sudo` regains them."""
    header = (ctypes.c_uint32 * 2)(_CAPABILITY_VERSION, 0)
    current = (ctypes.c_uint32 * 6)()  # effective, permitted and inheritable, for each half of 64 bits
    _check(_libc.capget(header, current), "reading capabilities")
    kept = current[0] & _FILE_CAPABILITIES if os.geteuid() == 0 else 0
    _check(_libc.capset(header, (ctypes.c_uint32 * 6)(kept, kept)), "dropping capabilities")
    _set_option(_PR_SET_NO_NEW_PRIVS, 1)


def mount(source: Path | str, target: Path, kind: str = "", flags: int = 0, options: str = "") -> None:
    """Mount a file system, or change a mount."""
    names = map(os.fsencode, (source, target, kind))
    _check(_libc.mount(*names, ctypes.c_ulong(flags), options.encode()), f"mounting {source}")


def bind(source: Path, target: Path) -> None:
    """Show a file, or a directory with the mounts below it, at `target`."""
    mount(source, target, flags=MS_BIND | MS_REC)


def make_read_only(target: Path) -> None:
    """Make one mount read-only."""
    locked = os.statvfs(target).f_flag & (os.ST_NOSUID | os.ST_NODEV | os.ST_NOEXEC)  # they equal mount's flags
    mount(target, target, flags=MS_REMOUNT | MS_BIND | MS_RDONLY | locked)


class Mount(NamedTuple):
    """The type and the options of a mounted file system."""

    kind: str
    options: list[str]

    @property
    def ignores_modes(self) -> bool:
        """Whether a FUSE server, such as that of sshfs, decides about access regardless of owners and modes."""
        return self.kind.startswith("fuse") and "default_permissions" not in self.options


def list_mounts() -> dict[Path, Mount]:
    """Return the file system at each mount point."""
    mounts = {}
    for line in Path("/proc/self/mounts").read_bytes().splitlines():
        _, escaped, kind, options, *_ = line.split(b" ")
        name = re.sub(rb"\\([0-7]{3})", lambda match: bytes([int(match[1], 8)]), escaped)
        mounts[Path(os.fsdecode(name))] = Mount(kind.decode(), os.fsdecode(options).split(","))
    return mounts


def list_sockets() -> set[Path]:
    """Return the paths to which the Unix sockets of this network namespace are bound."""
    rows = [line.split(maxsplit=7) for line in Path("/proc/self/net/unix").read_bytes().split(b"\n")]
    return {Path(os.fsdecode(row[-1])) for row in rows if row and row[-1].startswith(b"/")}
