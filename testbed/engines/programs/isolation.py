"""Guest-side mount, UTS and IPC namespaces that separate the hosts of programs without a container image.

Libraries decide from the hostname, the boot ID and shared memory whether a peer is local, and then bypass the network.
"""

import os
import uuid
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path

from testbed.engines.mininet.namespaces import (
    bind,
    enter_namespace,
    enter_netns,
    isolate_process,
    mount,
    set_private_hostname,
)

NAMESPACE_KINDS = ("net", "uts", "ipc", "mnt")
"""Namespaces of a host, in the order in which to enter them."""
TEMP_DIRS = ("/tmp", "/var/tmp")
"""Directories whose existing files are readable on all hosts, while changes are private and temporary."""
RESULT_SUFFIXES = (".ckpt", ".csv", ".npy", ".npz", ".parquet", ".pt", ".pth", ".safetensors")
BOOT_ID = "/proc/sys/kernel/random/boot_id"


def get_identity_files(host: str) -> dict[str, str]:
    """Return the contents of the files that identify a machine, by path."""
    machine, boot = (uuid.uuid5(uuid.NAMESPACE_DNS, f"{kind}.{host}") for kind in ("machine", "boot"))
    return {"/etc/hostname": f"{host}\n", "/etc/machine-id": f"{machine.hex}\n", BOOT_ID: f"{boot}\n"}


def override_files(files: Mapping[str, str], directory: Path) -> None:
    """Override the contents of existing files with bind mounts of copies in `directory`."""
    for path, text in files.items():
        if os.path.exists(path):
            copy = directory / os.path.basename(path)
            copy.write_text(text)
            bind(str(copy), path)


def isolate_host(host: str, netns: int, state_dir: Path, ns_dir: Path, mounts: Mapping[str, str]) -> None:
    """Create the namespaces of a host, which last as long as this process.

    Args:
        host: Host name.
        netns: Descriptor of the host's network namespace.
        state_dir: Empty directory on a tmpfs for the host's private files.
        ns_dir: Directory in which to create a symlink to each namespace.
        mounts: Additional bind mounts, from target to source.
    """
    cwd, original = os.getcwd(), _open_namespaces()
    try:
        isolate_process()
        enter_netns(netns)
        set_private_hostname(host)
        _mount_private_dirs(state_dir, cwd)
        override_files(get_identity_files(host), state_dir)
        for target, source in mounts.items():
            bind(source, target)
        for kind, fd in _open_namespaces().items():
            (ns_dir / kind).symlink_to(f"/proc/{os.getpid()}/fd/{fd}")
    finally:
        for fd in original.values():
            enter_namespace(fd)
            os.close(fd)
        os.chdir(cwd)


def find_discarded_paths(state_dir: Path, arguments: Iterable[str]) -> list[str]:
    """Return the paths in `TEMP_DIRS` that a host has written to and that are probably results.

    These are the paths among the command-line arguments, and otherwise the first checkpoint or table.
    """
    paths = dict.fromkeys(os.path.normpath(argument.rpartition("=")[2]) for argument in arguments)
    layers = {target: _get_layer(state_dir, target, "upper") for target in TEMP_DIRS}
    named = [
        path
        for path in paths
        for target, layer in layers.items()
        if path.startswith(f"{target}/") and os.path.lexists(layer / os.path.relpath(path, target))
    ]
    results = (
        f"{target}/{file.relative_to(layer)}"
        for target, layer in layers.items()
        for file in layer.rglob("*")
        if file.suffix in RESULT_SUFFIXES and file.is_file()
    )
    return named or sorted(results)[:1]


def _open_namespaces() -> dict[str, int]:
    return {kind: os.open(f"/proc/self/ns/{kind}", os.O_RDONLY) for kind in NAMESPACE_KINDS}


def _get_layer(state_dir: Path, target: str, name: str) -> Path:
    return state_dir / name / target.strip("/").replace("/", "-")


def _mount_private_dirs(state_dir: Path, cwd: str) -> None:
    project = _find_project_dir(Path(cwd))
    project_fd = os.open(project or cwd, os.O_PATH)
    for target in filter(os.path.isdir, TEMP_DIRS):
        upper, work = (_get_layer(state_dir, target, name) for name in ("upper", "work"))
        for directory in (upper, work):
            directory.mkdir(parents=True)
        upper.chmod(0o1777)
        with suppress(OSError):  # on the live engine, the host's kernel may not allow it; TMPDIR is private anyway
            mount("overlay", target, "overlay", f"lowerdir={target},upperdir={upper},workdir={work}")
    mount("tmpfs", "/dev/shm", "tmpfs")
    with suppress(PermissionError):  # a user namespace may not mount it if parts of the existing one are hidden
        mount("sysfs", "/sys", "sysfs")  # lists the interfaces of the current network namespace
    if project:
        os.makedirs(project, exist_ok=True)
        bind(f"/proc/self/fd/{project_fd}", project)
    os.close(project_fd)


def _find_project_dir(cwd: Path) -> str:
    """Return the top-level entry of a private directory that contains `cwd` and so must stay shared, if any."""
    for target in map(os.path.realpath, (*TEMP_DIRS, "/dev/shm")):
        if cwd.is_relative_to(target):
            return os.path.join(target, *cwd.relative_to(target).parts[:1])
    return ""
