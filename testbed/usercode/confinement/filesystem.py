"""A copy-on-write view of the whole file system.

Each mount gets an overlay, whose upper directory receives the writes. In a user namespace, the kernel refuses an
overlay of a directory that has mounts below it. Such a directory is rebuilt from its entries instead.

Changes are staged in `TMPDIR`, which needs room for a copy of each file that is opened for writing. The testbed's cache
and the `hub` caches of Hugging Face and PyTorch are written directly, except by Mininet scripts. So is an automounted
directory that was not yet mounted.

Native code and subprocesses may be unable to write a file on sshfs. Without root, the same holds for a file of another
owner or group. Python's own writes succeed, but may restart the check.
"""

import os
import shutil
import stat
from collections.abc import Collection
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from testbed.usercode.confinement import linux
from testbed.usercode.confinement.ownership import is_foreign, select_small_files

_DEV = Path("/dev")
_PROC = Path("/proc")
_SYS = Path("/sys")
_DEVICES = ("null", "zero", "full", "random", "urandom", "tty", "nvidia*", "dri", "kfd", "dxg", "accel*")
_KERNEL_SETTINGS = ("sys", "sysrq-trigger", "irq", "bus", "fs")
"""Entries of /proc through which root can change the machine without any capability."""
_ROOT = Path("root")
"""Mount point of the view. Paths in the storage are relative, so that mount options need no escaping."""


@dataclass
class View:
    """Where a view stores its changes, and which paths it cannot change."""

    has_user_namespace: bool
    prepared: set[Path]
    """Paths that are writable whoever owns them, with their parents."""
    layers: dict[Path, Path] = field(default_factory=dict)
    """The directory in the storage that holds the changes below each path."""
    read_only: set[Path] = field(default_factory=set)
    """Files and directories that could be given neither an overlay nor a copy."""

    def find_obstacle(self, path: Path) -> Path | None:
        """Return what must be prepared for a write to `path` to succeed as it does outside. Call this outside."""
        existing = next(item for item in (path, *path.parents) if os.path.lexists(item))
        if existing in self.prepared or not os.access(existing, os.W_OK):
            return None
        for item in (existing, *existing.parents):
            if item in self.layers or item in self.prepared:
                break
            if item in self.read_only or (self.has_user_namespace and is_foreign(item)):
                return existing
        return None


def enter_view(view: View, scratch: Path, shared: Collection[Path]) -> int:
    """Build a view and make it this process's root. The process must be in new mount and PID namespaces.

    Args:
        view: Receives the layout.
        scratch: Empty directory for the storage.
        shared: Directories and Unix sockets that are used directly. No other socket can be reached.

    Returns:
        A descriptor of the storage, which outlives the namespaces.

    Raises:
        OSError: If the kernel does not allow it.
    """
    cwd = Path.cwd()
    linux.mount("/", Path("/"), flags=linux.MS_REC | linux.MS_SLAVE)  # no mount may propagate to the machine
    builder = _Builder(view)  # lists the mounts before the storage adds any
    _enter_storage(scratch)
    storage = os.open(".", os.O_RDONLY)
    builder.build()
    for path in shared:
        with suppress(OSError):  # missing or inaccessible outside too
            _share(Path(os.path.realpath(path)))
    os.chroot(_ROOT)
    os.chdir(cwd)
    return storage


def _enter_storage(scratch: Path) -> None:
    """Change to `scratch`, or to a tmpfs on top of it if its file system cannot hold an overlay's changes."""
    try:
        _try_overlay(scratch)
    except OSError:  # NFS, or a container's own overlay
        linux.mount("tmpfs", scratch, "tmpfs")
        _try_overlay(scratch)


def _try_overlay(scratch: Path) -> None:
    os.chdir(scratch)
    upper = Path("probe")
    upper.mkdir()
    _ROOT.mkdir()
    _mount_overlay(_ROOT, upper, _ROOT)
    (_ROOT / "file").touch()


def _mount_overlay(lower: Path, upper: Path, target: Path) -> None:
    os.mkdir(f"{upper}.work")
    os.symlink(lower, f"{upper}.lower")
    # Without `volatile`, unmounting would flush the storage's entire file system.
    options = f"lowerdir={upper}.lower,upperdir={upper},workdir={upper}.work,userxattr,volatile"
    linux.mount("overlay", target, "overlay", linux.MS_NODEV, options)


def _locate(path: Path) -> Path:
    """Return where an absolute path is while the view is built."""
    return _ROOT / path.relative_to("/")


def _share(path: Path) -> None:
    target = _locate(path)
    if path.is_dir():
        target.mkdir(exist_ok=True)
    elif path.exists() and not target.exists():
        target.touch()
    linux.bind(path, target)


def _copy_permissions(source: Path, copy: Path) -> None:
    """Give this user, who owns the copy, the same access to it as to the source."""
    access = sum(flag for flag in (os.R_OK, os.W_OK, os.X_OK) if os.access(source, flag))
    status = source.stat()
    copy.chmod(stat.S_IMODE(status.st_mode) & ~stat.S_IRWXU | access << 6)
    os.utime(copy, ns=(status.st_atime_ns, status.st_mtime_ns))


def _copy(source: Path, copy: Path) -> None:
    """Copy a file, or a directory without its entries."""
    if source.is_dir():
        copy.mkdir()
    else:
        shutil.copyfile(source, copy)
    _copy_permissions(source, copy)


class _Builder:
    """Builder of the mounts below `_ROOT`."""

    def __init__(self, view: View) -> None:
        self._view = view
        self._mounts = linux.list_mounts()
        self._mount_parents = {parent for path in self._mounts for parent in path.parents}
        self._prepared = sorted(view.prepared)
        self._num_layers = 0

    def build(self) -> None:
        self._add_directory(Path("/"))
        self._add_devices()
        self._add_processes()
        if _SYS.is_dir():
            self._bind_read_only(_SYS)

    def _add_directory(self, path: Path) -> None:
        if path in (_DEV, _PROC, _SYS, Path.cwd()):  # the last is the storage
            return
        if path in self._mounts and self._mounts[path].kind == "autofs":  # its entries appear on demand
            linux.bind(path, _locate(path))
            self._add_submounts(path)
            return
        try:
            self._add_overlay(path)
        except OSError:
            if path in self._mount_parents or path in self._view.prepared:
                self._rebuild(path)
            else:
                self._bind_read_only(path)
                self._view.read_only.add(path)
        else:
            self._add_submounts(path)

    def _create_layer(self, path: Path) -> Path:
        self._num_layers += 1
        layer = Path(str(self._num_layers))
        _copy(path, layer)
        return layer

    def _add_overlay(self, path: Path) -> None:
        mount = next((self._mounts[item] for item in (path, *path.parents) if item in self._mounts), None)
        if mount and mount.ignores_modes:
            raise OSError("an overlay would apply the modes, and so hide files that the server lets this user read")
        upper = self._create_layer(path)
        is_candidate = path in self._view.prepared and path not in self._mount_parents
        if self._view.has_user_namespace and is_candidate:
            for item in self._prepared:
                if path in item.parents:
                    with suppress(OSError):  # deleted or unreadable
                        _copy(item, upper / item.relative_to(path))
        _mount_overlay(path, upper, _locate(path))
        self._view.layers[path] = upper

    def _add_submounts(self, path: Path) -> None:
        if path in self._mount_parents:
            below = {item for item in self._mounts if path in item.parents}
            self._add_entries([item for item in below if below.isdisjoint(item.parents)])

    def _rebuild(self, path: Path) -> None:
        """Replace a directory with one in the storage that has the same entries."""
        layer = self._create_layer(path)
        linux.bind(layer, _locate(path))
        self._view.layers[path] = layer
        try:
            entries = set(path.iterdir())
        except PermissionError:  # known entries may still be accessible
            entries = {item for item in (*self._mounts, *self._mount_parents, *self._prepared) if item.parent == path}
        self._add_entries(entries - {path})

    def _add_entries(self, paths: Collection[Path]) -> None:
        small_files = select_small_files(paths)
        for path in paths:
            try:
                mode = path.lstat().st_mode
            except OSError:  # deleted, or inaccessible outside too
                continue
            with suppress(FileNotFoundError, FileExistsError):  # deleted in the meantime, or a hidden mount point
                if stat.S_ISLNK(mode):
                    _locate(path).symlink_to(path.readlink())
                elif stat.S_ISDIR(mode):
                    _locate(path).mkdir(exist_ok=True)
                    self._add_directory(path)
                elif stat.S_ISREG(mode):
                    self._add_file(path, path in small_files or path in self._view.prepared)

    def _add_file(self, path: Path, is_copied: bool) -> None:
        if is_copied:
            with suppress(OSError):  # not every file of the kernel can be read
                _copy(path, _locate(path))
                return
        if not _locate(path).exists():
            _locate(path).touch()
        self._bind_read_only(path)
        self._view.read_only.add(path)

    def _bind_read_only(self, path: Path) -> None:
        linux.bind(path, _locate(path))
        linux.make_read_only(_locate(path))
        if path in self._mount_parents:
            for item, mount in self._mounts.items():
                if path in item.parents and mount.kind != "autofs":
                    with suppress(OSError):  # hidden by another mount, or inaccessible
                        linux.make_read_only(_locate(item))

    def _add_devices(self) -> None:
        """Provide the harmless devices and the GPUs, but no disks."""
        devices = _locate(_DEV)
        linux.mount("tmpfs", devices, "tmpfs")
        for pattern in _DEVICES:
            for device in _DEV.glob(pattern):
                _share(device)
        (devices / "fd").symlink_to("/proc/self/fd")
        for number, name in enumerate(("stdin", "stdout", "stderr")):
            (devices / name).symlink_to(f"fd/{number}")
        (devices / "pts").mkdir()
        linux.mount("devpts", devices / "pts", "devpts", options="ptmxmode=666")
        (devices / "ptmx").symlink_to("pts/ptmx")
        self._add_entries([_DEV / "shm"])

    def _add_processes(self) -> None:
        processes = _locate(_PROC)
        try:
            linux.mount("proc", processes, "proc")
        except PermissionError:  # a container that hides parts of /proc allows no second one
            self._bind_read_only(_PROC)
            return
        for name in _KERNEL_SETTINGS:
            with suppress(FileNotFoundError):
                linux.bind(processes / name, processes / name)
                linux.make_read_only(processes / name)
