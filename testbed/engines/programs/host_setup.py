"""In the guest: what programs expect to find around them on a machine of their own."""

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
"""in the guest's memory: the real machine's folders belong to the user."""
NAMESPACES = Path("/run/netns")
HOOKS = PLACE / "python"
"""where all hosts have what runs inside the user's Python: `sitecustomize` at its start, and `warm_start`."""
PRIORITY = 1
"""of programs; whoever reads what they write has the next one, so that it is passed on at once."""
SSH = f"""#!/bin/sh
# Runs a command on another host of this network, for programs that start others. What it says takes no bandwidth.
while [ "${{1#-}}" != "$1" ]; do
    case $1 in -[bcDEeFIiJLlmOopQRSWw]) shift ;; esac
    shift
done
host=${{1#*@}}; shift
its={ENTRANCES}/$host
[ ! -e "$its" ] || exec nsenter --mount="$its/mnt" --uts="$its/uts" --ipc="$its/ipc" --net="$its/net" \
    unshare --mount-proc sh -c 'cd "$0"; eval "$1"' "$PWD" "$*"
[ -e {NAMESPACES}/"$host" ] || {{ echo "ssh: there is no host $host here" >&2; exit 255; }}
exec nsenter --net={NAMESPACES}/"$host" unshare --uts sh -c \
    'echo "$0" >/proc/sys/kernel/hostname; eval "$1"' "$host" "$*"
"""


@cache
def own_clock() -> bool:
    """Whether this kernel's clock stands still while anything computes."""
    return "time-travel=" in Path("/proc/cmdline").read_text()


def prioritise(level: int) -> None:
    """Let this process go before those of a lower level. In real time they share the processors as usual."""
    if own_clock():
        os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(level))


def furnish(net: Any, plan: Plan, workers: Sequence[str], image: str | None) -> None:
    """Give all hosts names that resolve, an `ssh` between them, a list of the workers, and containers of an image."""
    names = "".join(f"{host.address} {host.name}\n" for host in plan.hosts)
    files = {
        "/etc/hosts": f"127.0.0.1 localhost\n{names}",
        "/etc/nsswitch.conf": "passwd: files\ngroup: files\nhosts: files\n",  # or each name would wait for a DNS
    }
    for path, text in files.items():
        _replace(path, text)
    ssh = folder("bin") / "ssh"
    ssh.write_text(SSH)
    ssh.chmod(0o755)
    Path(HOST_LIST).write_text("".join(f"{name}\n" for name in workers))
    bind(str(Path(__file__).parent / "hooks"), str(folder(HOOKS.name)))
    if image is not None:
        shown = {path: path for path in (str(PLACE), os.getcwd())}
        start_containers(net, [host.name for host in plan.hosts], image, files, shown)
        return
    NAMESPACES.mkdir()
    for host in plan.hosts:
        (NAMESPACES / host.name).touch()
        bind(f"/proc/self/fd/{namespace_fd(net[host.name])}", str(NAMESPACES / host.name))


def entrances(host: str) -> list[str]:
    """Return the files of the namespaces that a process of the host has to enter.

    The first one numbers the processes that it forks; it is empty where they are numbered with all others.
    """
    return namespaces(host) or ["", str(NAMESPACES / host)]


def own_variables(host: str, path: str) -> dict[str, str]:
    """Return the variables that name a process's own folders; `path` is the user's PATH, or the image's."""
    found = {"PATH": f"{PLACE}/bin:{path}"}
    if namespaces(host):  # all folders of a container are its own
        return found
    return found | {"HOME": str(folder(f"home/{host}")), "TMPDIR": str(folder(f"tmp/{host}"))}


def folder(name: str) -> Path:
    """Return a folder in the guest's memory, which is created if missing."""
    found = PLACE / name
    found.mkdir(parents=True, exist_ok=True)
    return found


def settling(process: Process) -> Callable[[], None]:
    """Return what a new process has to do first: go to its host, and take the programs' priority."""
    here, (_, *others) = os.getcwd(), entrances(process.host)

    def settle() -> None:
        for namespace in others:
            join(namespace)
        os.chdir(here)
        name_host(process.host)
        if process.memory is not None:
            resource.setrlimit(resource.RLIMIT_DATA, (process.memory, process.memory))
        prioritise(PRIORITY)

    return settle


def _replace(path: str, text: str) -> None:
    """Let a file have another content inside this guest."""
    if not os.path.exists(path):
        return
    ours = folder("etc") / os.path.basename(path)
    ours.write_text(text)
    bind(str(ours), path)
