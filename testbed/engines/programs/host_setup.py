"""Guest-side set-up that makes each emulated host look like a separate machine to user programs."""

from __future__ import annotations

import os
import resource
from collections.abc import Callable, Sequence
from functools import cache
from pathlib import Path
from typing import Any

from testbed.emulation.build import get_namespace_fd
from testbed.emulation.namespaces import bind, join_namespace, set_private_hostname
from testbed.engines.programs.launch_env import HOSTFILE, Process
from testbed.engines.virtual.containers import NAMESPACE_DIR, get_namespaces, start_containers
from testbed.network.plan import Plan

SCRATCH_DIR = Path("/run/programs")
"""Scratch directory on the guest's tmpfs, which keeps the user's file system untouched."""
NETNS_DIR = Path("/run/netns")
HOOKS_DIR = SCRATCH_DIR / "python"
"""Mount point of the modules that run in the user's interpreter: `sitecustomize` and `warm_start`."""
PRIORITY = 1
"""SCHED_FIFO priority of programs. The session runs one level higher, to forward their output immediately."""
SSH_SHIM = f"""#!/bin/sh
# Run a command on another emulated host, for launchers. Its input and output bypass the network.
while [ "${{1#-}}" != "$1" ]; do
    case $1 in -[bcDEeFIiJLlmOopQRSWw]) shift ;; esac
    shift
done
host=${{1#*@}}; shift
ns={NAMESPACE_DIR}/$host
[ ! -e "$ns" ] || exec nsenter --mount="$ns/mnt" --uts="$ns/uts" --ipc="$ns/ipc" --net="$ns/net" \
    unshare --mount-proc sh -c 'cd "$0"; eval "$1"' "$PWD" "$*"
[ -e {NETNS_DIR}/"$host" ] || {{ echo "ssh: unknown host $host" >&2; exit 255; }}
exec nsenter --net={NETNS_DIR}/"$host" unshare --uts sh -c \
    'echo "$0" >/proc/sys/kernel/hostname; eval "$1"' "$host" "$*"
"""


@cache
def is_virtual_time() -> bool:
    """Return whether the kernel runs in virtual time."""
    return "time-travel=" in Path("/proc/cmdline").read_text()


def set_priority(level: int) -> None:
    """Set the SCHED_FIFO priority of this process. Real-time runs keep the default policy."""
    if is_virtual_time():
        os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(level))


def set_up_hosts(net: Any, plan: Plan, workers: Sequence[str], image: str | None) -> None:
    """Provide name resolution, an `ssh` shim and a hostfile, and start containers if `image` is given."""
    names = "".join(f"{host.address} {host.name}\n" for host in plan.hosts)
    files = {
        "/etc/hosts": f"127.0.0.1 localhost\n{names}",
        "/etc/nsswitch.conf": "passwd: files\ngroup: files\nhosts: files\n",  # avoid DNS timeouts
    }
    for path, text in files.items():
        _override_file(path, text)
    ssh = ensure_dir("bin") / "ssh"
    ssh.write_text(SSH_SHIM)
    ssh.chmod(0o755)
    Path(HOSTFILE).write_text("".join(f"{name}\n" for name in workers))
    bind(str(Path(__file__).parent / "hooks"), str(ensure_dir(HOOKS_DIR.name)))
    if image is not None:
        mounts = {path: path for path in (str(SCRATCH_DIR), os.getcwd())}
        start_containers(net, [host.name for host in plan.hosts], image, files, mounts)
        return
    NETNS_DIR.mkdir()
    for host in plan.hosts:
        (NETNS_DIR / host.name).touch()
        bind(f"/proc/self/fd/{get_namespace_fd(net[host.name])}", str(NETNS_DIR / host.name))


def get_host_namespaces(host: str) -> list[str]:
    """Return the namespace files of a host. The first is the PID namespace, or empty if that is shared."""
    return get_namespaces(host) or ["", str(NETNS_DIR / host)]


def build_host_env(host: str, path: str) -> dict[str, str]:
    """Return the host-specific environment variables. `path` is the PATH of the user or the image."""
    env = {"PATH": f"{SCRATCH_DIR}/bin:{path}"}
    if get_namespaces(host):  # a container already has private directories
        return env
    return env | {"HOME": str(ensure_dir(f"home/{host}")), "TMPDIR": str(ensure_dir(f"tmp/{host}"))}


def ensure_dir(name: str) -> Path:
    """Return a subdirectory of the scratch directory, creating it if necessary."""
    path = SCRATCH_DIR / name
    path.mkdir(parents=True, exist_ok=True)
    return path


def make_preexec_fn(process: Process) -> Callable[[], None]:
    """Return a `preexec_fn` that enters the process's host and applies its memory limit and priority."""
    cwd, (_, *ns_files) = os.getcwd(), get_host_namespaces(process.host)

    def preexec() -> None:
        for namespace in ns_files:
            join_namespace(namespace)
        os.chdir(cwd)
        set_private_hostname(process.host)
        if process.memory is not None:
            resource.setrlimit(resource.RLIMIT_DATA, (process.memory, process.memory))
        set_priority(PRIORITY)

    return preexec


def _override_file(path: str, text: str) -> None:
    """Override the contents of an existing file with a bind mount."""
    if not os.path.exists(path):
        return
    override = ensure_dir("etc") / os.path.basename(path)
    override.write_text(text)
    bind(str(override), path)
