"""Guest-side set-up that makes each emulated host look like a separate machine to user programs."""

import json
import os
import resource
from collections.abc import Callable, Container, Mapping, Sequence
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Any

from testbed.engines.mininet.build import get_namespace_fd
from testbed.engines.mininet.namespaces import bind, enter_namespace, isolate_process, join_namespace
from testbed.engines.programs.isolation import (
    BOOT_ID,
    NAMESPACE_KINDS,
    get_identity_files,
    isolate_host,
    override_files,
)
from testbed.engines.programs.launch_env import HOSTFILE, MASTER_PORT, Process, build_rank_env
from testbed.engines.virtual.containers import NAMESPACE_DIR, get_namespaces, start_containers
from testbed.engines.virtual.reproducibility import prioritise_softirqs
from testbed.network.model import Network
from testbed.network.plan import Plan
from testbed.network.script import Script

SCRATCH_DIR = Path("/run/programs")
"""Scratch directory on the guest's tmpfs, which keeps the user's file system untouched."""
NETNS_DIR = Path("/run/netns")
"""Network namespaces by host name, as `ip netns` expects them."""
LOCAL_DIR = SCRATCH_DIR / "local"
"""Path at which each host sees its own private directories. It is the same everywhere, as on separate machines."""
PRIVATE_DIRS = {"HOME": "home", "TMPDIR": "tmp"}
"""Variables that name a host's private directories, with the parents of these directories in `SCRATCH_DIR`."""
HOOKS_DIR = SCRATCH_DIR / "python"
"""Mount point of the modules that run in the user's interpreter: `sitecustomize` and `warm_start`."""
OUTAGES_DIR = SCRATCH_DIR / "outages"
"""Directory with a file for each host that is down or paused, which contains the kind of the outage."""
PRIORITY = 1
"""SCHED_FIFO priority of programs. The session runs one level higher, to forward their output immediately."""
MESSAGE_DELAY_SYSCTL = "net/ipv4/tcp_message_delay_ns"
"""The guest kernel's extension that delays each write to a TCP connection; see `tcp_hold_message` in guest.patch.

It applies `processing.per_message` to programs, so a guest without it refuses to run those that need it. It is 0 for
algorithms, which wait in the node's send path."""
SSH_SHIM = f"""#!/bin/sh
# Run a command on another emulated host, for launchers. Its input and output bypass the network.
while [ "${{1#-}}" != "$1" ]; do
    case $1 in -[bcDEeFIiJLlmOopQRSWw]) shift ;; esac
    shift
done
host=${{1#*@}}; shift
case $host in localhost | 127.*) exec sh -c "$*" ;; esac
[ -f {SCRATCH_DIR}/ssh/"$host" ] || {{ echo "ssh: unknown host $host" >&2; exit 255; }}
. {SCRATCH_DIR}/ssh/"$host"
while [ -e "$outage" ]; do
    [ "$(cat "$outage")" != crash ] || {{ echo "ssh: connect to host $host: Connection refused" >&2; exit 255; }}
    [ $((waited += 1)) -le 1200 ] || {{ echo "ssh: connect to host $host: Connection timed out" >&2; exit 255; }}
    sleep 0.1
done
enter() {{ exec nsenter --mount="$ns/mnt" --uts="$ns/uts" --ipc="$ns/ipc" --net="$ns/net" "$@"; }}
# The command keeps its PID namespace, so in a container it needs a matching /proc.
[ -z "$boot_id" ] || enter unshare --mount-proc sh -c 'cd "$0"; mount --bind "$2" "$3" 2>/dev/null; eval "$1"' \
    "$PWD" "$*" "$boot_id" {BOOT_ID}
enter sh -c 'cd "$0"; eval "$1"' "$PWD" "$*"
"""


@cache
def is_virtual_time() -> bool:
    """Return whether the kernel runs in virtual time."""
    return "time-travel=" in Path("/proc/cmdline").read_text()


def set_priority(level: int) -> None:
    """Set the SCHED_FIFO priority of this process. Real-time runs keep the default policy."""
    if is_virtual_time():
        os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(level))


def set_up_hosts(net: Any, plan: Plan, workers: Sequence[str], image: str | None, script: Script | None = None) -> None:
    """Separate the hosts, in containers if `image` is given, and provide name resolution, `ssh` and a hostfile."""
    isolate_process()  # the session could not return to the namespaces in which it was started
    names = "".join(f"{host.address} {host.name}\n" for host in plan.hosts)
    if script is not None:
        addresses = {host.name: host.address for host in plan.hosts}
        for original, name in script.renamed.items():
            if name in addresses and original.split() == [original] and original.lower() not in addresses:
                names += f"{addresses[name]} {original}\n"
    files = {
        "/etc/hosts": f"127.0.0.1 localhost\n::1 ip6-localhost\n{names}",
        "/etc/nsswitch.conf": "passwd: files\ngroup: files\nhosts: files\n",  # avoid DNS timeouts
    }
    override_files(files, ensure_dir("etc"))
    ssh = ensure_dir("bin") / "ssh"
    ssh.write_text(SSH_SHIM)
    ssh.chmod(0o755)
    Path(HOSTFILE).write_text("".join(f"{name}\n" for name in workers))
    bind(str(Path(__file__).parent / "hooks"), str(ensure_dir(HOOKS_DIR.name)))
    hosts = [host.name for host in plan.hosts]
    if image is not None:
        mounts = {path: path for path in (str(SCRATCH_DIR), os.getcwd())}
        start_containers(net, hosts, image, files, mounts)
    else:
        _isolate_hosts(net, hosts)
    for host in plan.hosts:
        with suppress(OSError):  # the live engine's kernel may lack IPv6
            net[host.name].write_sysctl("net/ipv6/conf/lo/disable_ipv6", "0")
        if image is not None:
            _identify_container(host.name)
        for name in (host.name, host.address):
            (ensure_dir("ssh") / name).write_text(_build_login_script(host.name, workers))
    if is_virtual_time():
        prioritise_softirqs(PRIORITY + 1)


def can_delay_messages() -> bool:
    """Return whether the kernel can charge programs a fixed cost per message."""
    return Path("/proc/sys", MESSAGE_DELAY_SYSCTL).exists()


def delay_messages(net: Any, network: Network) -> None:
    """Charge each host's fixed cost per message on the TCP sockets that are created from now on."""
    for host in network.hosts:
        if cost := network.get_site(host).processing.per_message:
            net[host].write_sysctl(MESSAGE_DELAY_SYSCTL, str(round(cost * 1e9)))


def _isolate_hosts(net: Any, hosts: Sequence[str]) -> None:
    NETNS_DIR.mkdir()
    for host in hosts:
        (NETNS_DIR / host).touch()
        bind(f"/proc/self/fd/{get_namespace_fd(net[host])}", str(NETNS_DIR / host))
    for host in hosts:
        mounts = {
            str(ensure_dir(f"{LOCAL_DIR.name}/{name}")): str(ensure_dir(f"{name}/{host}"))
            for name in PRIVATE_DIRS.values()
        }
        isolate_host(host, get_namespace_fd(net[host]), get_state_dir(host), ensure_dir(f"ns/{host}"), mounts)


def _identify_container(host: str) -> None:
    cwd, original = os.getcwd(), os.open("/proc/self/ns/mnt", os.O_RDONLY)
    files = get_identity_files(host)  # this may import modules, which the container lacks
    join_namespace(get_namespaces(host)[-1])
    try:
        override_files(files, get_state_dir(host))
    finally:
        enter_namespace(original)
        os.close(original)
        os.chdir(cwd)


def _build_login_script(host: str, workers: Sequence[str]) -> str:
    """Return the shell code with which `ssh` finds a host's namespaces and adapts the environment to it."""
    if get_namespaces(host):
        lines = [f"ns={NAMESPACE_DIR / host} boot_id={get_state_dir(host) / os.path.basename(BOOT_ID)}"]
    else:
        lines = [f"ns={SCRATCH_DIR}/ns/{host} boot_id="]
    lines.append(f"outage={OUTAGES_DIR / host} waited=0")
    if host in workers:
        lines += [f"export {name}={value}" for name, value in build_rank_env(workers.index(host), len(workers)).items()]
    return "".join(f"{line}\n" for line in lines)


def get_state_dir(host: str) -> Path:
    """Return the directory that backs a host's private files."""
    return ensure_dir(f"state/{host}")


def get_host_namespaces(host: str) -> list[str]:
    """Return the namespace files of a host. The first is the PID namespace, or empty if that is shared."""
    return get_namespaces(host) or ["", *(f"{SCRATCH_DIR}/ns/{host}/{kind}" for kind in NAMESPACE_KINDS)]


def build_host_env(host: str, path: str, explicit: Container[str] = ()) -> dict[str, str]:
    """Return the host-specific environment variables, except `explicit` ones. `path` is the user's or image's PATH."""
    env = {"PATH": f"{SCRATCH_DIR}/bin:{path}"}
    if get_namespaces(host):  # a container already has private directories
        return env
    return env | {key: str(LOCAL_DIR / name) for key, name in PRIVATE_DIRS.items() if key not in explicit}


def configure_accelerate(host: str, env: Mapping[str, str]) -> None:
    """Write the host's default configuration for `accelerate launch`, which overwrites ACCELERATE_USE_CPU."""
    file = Path(ensure_dir(f"home/{host}"), ".cache/huggingface/accelerate/default_config.yaml")
    if env.get("ACCELERATE_USE_CPU") == "true" and not file.exists():
        config = {
            "compute_environment": "LOCAL_MACHINE", "distributed_type": "MULTI_CPU", "use_cpu": True,
            "mixed_precision": "no", "num_processes": 1, "main_process_ip": env["MASTER_ADDR"],
            "main_process_port": int(MASTER_PORT),
        }  # fmt: skip
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(json.dumps(config))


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
        if process.memory is not None:
            resource.setrlimit(resource.RLIMIT_DATA, (process.memory, process.memory))
        set_priority(PRIORITY)

    return preexec
