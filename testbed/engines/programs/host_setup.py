"""Guest-side set-up that makes each emulated host look like a separate machine to user programs."""

from __future__ import annotations

import os
import resource
from collections.abc import Callable, Sequence
from functools import cache
from pathlib import Path
from typing import Any

from testbed.emulation.build import namespace_fd
from testbed.emulation.namespaces import bind, join, name_host
from testbed.engines.programs.launch_env import HOST_LIST, Process
from testbed.engines.virtual.containers import ENTRANCES, namespaces, start_containers
from testbed.network.plan import Plan

PLACE = Path("/run/programs")
"""Scratch directory on the guest's tmpfs, which keeps the user's file system untouched."""
NAMESPACES = Path("/run/netns")
HOOKS = PLACE / "python"
"""Mount point of the modules that run in the user's interpreter: `sitecustomize` and `warm_start`."""
PRIORITY = 1
"""SCHED_FIFO priority of programs. The session runs one level higher, to forward their output immediately."""
SSH = f"""#!/bin/sh
# Run a command on another emulated host, for launchers. Its input and output bypass the network.
while [ "${{1#-}}" != "$1" ]; do
    case $1 in -[bcDEeFIiJLlmOopQRSWw]) shift ;; esac
    shift
done
host=${{1#*@}}; shift
ns={ENTRANCES}/$host
[ ! -e "$ns" ] || exec nsenter --mount="$ns/mnt" --uts="$ns/uts" --ipc="$ns/ipc" --net="$ns/net" \
    unshare --mount-proc sh -c 'cd "$0"; eval "$1"' "$PWD" "$*"
[ -e {NAMESPACES}/"$host" ] || {{ echo "ssh: unknown host $host" >&2; exit 255; }}
exec nsenter --net={NAMESPACES}/"$host" unshare --uts sh -c \
    'echo "$0" >/proc/sys/kernel/hostname; eval "$1"' "$host" "$*"
"""


@cache
def own_clock() -> bool:
    """Return whether the kernel runs in virtual time."""
    return "time-travel=" in Path("/proc/cmdline").read_text()


def prioritise(level: int) -> None:
    """Set the SCHED_FIFO priority of this process. Real-time runs keep the default policy."""
    if own_clock():
        os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(level))


def furnish(net: Any, plan: Plan, workers: Sequence[str], image: str | None) -> None:
    """Provide name resolution, an `ssh` shim and a hostfile, and start containers if `image` is given."""
    names = "".join(f"{host.address} {host.name}\n" for host in plan.hosts)
    files = {
        "/etc/hosts": f"127.0.0.1 localhost\n{names}",
        "/etc/nsswitch.conf": "passwd: files\ngroup: files\nhosts: files\n",  # avoid DNS timeouts
    }
    for path, text in files.items():
        _override_file(path, text)
    ssh = folder("bin") / "ssh"
    ssh.write_text(SSH)
    ssh.chmod(0o755)
    Path(HOST_LIST).write_text("".join(f"{name}\n" for name in workers))
    bind(str(Path(__file__).parent / "hooks"), str(folder(HOOKS.name)))
    if image is not None:
        mounts = {path: path for path in (str(PLACE), os.getcwd())}
        start_containers(net, [host.name for host in plan.hosts], image, files, mounts)
        return
    NAMESPACES.mkdir()
    for host in plan.hosts:
        (NAMESPACES / host.name).touch()
        bind(f"/proc/self/fd/{namespace_fd(net[host.name])}", str(NAMESPACES / host.name))


def entrances(host: str) -> list[str]:
    """Return the namespace files of a host. The first is the PID namespace, or empty if that is shared."""
    return namespaces(host) or ["", str(NAMESPACES / host)]


def own_variables(host: str, path: str) -> dict[str, str]:
    """Return the host-specific environment variables. `path` is the PATH of the user or the image."""
    env = {"PATH": f"{PLACE}/bin:{path}"}
    if namespaces(host):  # a container already has private directories
        return env
    return env | {"HOME": str(folder(f"home/{host}")), "TMPDIR": str(folder(f"tmp/{host}"))}


def folder(name: str) -> Path:
    """Return a subdirectory of the scratch directory, creating it if necessary."""
    path = PLACE / name
    path.mkdir(parents=True, exist_ok=True)
    return path


def settling(process: Process) -> Callable[[], None]:
    """Return a `preexec_fn` that enters the process's host and applies its memory limit and priority."""
    cwd, (_, *ns_files) = os.getcwd(), entrances(process.host)

    def preexec() -> None:
        for namespace in ns_files:
            join(namespace)
        os.chdir(cwd)
        name_host(process.host)
        if process.memory is not None:
            resource.setrlimit(resource.RLIMIT_DATA, (process.memory, process.memory))
        prioritise(PRIORITY)

    return preexec


def _override_file(path: str, text: str) -> None:
    """Override the contents of an existing file with a bind mount."""
    if not os.path.exists(path):
        return
    override = folder("etc") / os.path.basename(path)
    override.write_text(text)
    bind(str(override), path)
