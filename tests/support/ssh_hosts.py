"""Hosts with a real sshd on an emulated network. Use it only inside a guest, whose mounts it changes.

The account, keys and configuration exist only in the guest's memory.
"""

import json
import os
import subprocess
import time
from collections.abc import Iterable, Mapping
from pathlib import Path

from testbed.engines.mininet.build import build_network, raise_network_limits
from testbed.engines.mininet.namespaces import bind, enter_netns, use_netns
from testbed.engines.mininet.shaping import apply_shaping
from testbed.network.plan import Plan
from testbed.spec.serialisation import deserialise

ROOT = Path("/run/ssh-hosts")
SSH_CONFIG = ROOT / "ssh_config"
REMOTE_TEMP = ROOT / "tmp"
CUSTOM_IPERF3 = ROOT / "custom"
USER_ID = 4000
ACCOUNTS = f"""\
root:*:0:0::{ROOT}:/bin/sh
sshd:*:100:65534::/run/sshd:/bin/false
tester:*:{USER_ID}:{USER_ID}::{ROOT}:/bin/sh
"""
SERVER_SETTINGS = f"""\
HostKey {ROOT}/host_key
AuthorizedKeysFile {ROOT}/user_key.pub
PidFile none
StrictModes no
PasswordAuthentication no
"""
CLIENT_SETTINGS = f"""\
Host *
User tester
IdentityFile {ROOT}/user_key
IdentitiesOnly yes
IdentityAgent none
UserKnownHostsFile {ROOT}/known_hosts
GlobalKnownHostsFile /dev/null
KexAlgorithms curve25519-sha256
"""
TOOLS = ("sh", "cat", "grep", "mktemp", "rm", "timeout", "sleep", "ping", "iperf3")
"""The only programs on the hosts' PATH, which is a directory for each host."""


def start_hosts(plan_file: str) -> dict[str, int]:
    """Build a network, start sshd on its hosts, move to the first of them, and return their namespaces."""
    plan = deserialise(Plan, json.loads(Path(plan_file).read_text()))
    raise_network_limits()
    net = build_network(plan)
    apply_shaping(net, plan)
    _write_configuration(plan)
    namespaces = {host.name: net.get(host.name).namespace for host in plan.hosts}
    for name, namespace in namespaces.items():
        with use_netns(namespace):
            _start_sshd(name)
    time.sleep(1)
    enter_netns(namespaces[plan.hosts[0].name])
    return namespaces


def replace_iperf3(hosts: Iterable[str], directory: str) -> None:
    """Make the hosts run the script `iperf3` of a directory, which they see as `CUSTOM_IPERF3`."""
    CUSTOM_IPERF3.mkdir()
    bind(directory, str(CUSTOM_IPERF3))
    for host in hosts:
        (ROOT / host / "iperf3").unlink()
        (ROOT / host / "iperf3").symlink_to(CUSTOM_IPERF3 / "iperf3")


def count_sent_bytes(namespaces: Mapping[str, int]) -> int:
    """Return the bytes that the interfaces of all hosts have sent."""
    total = 0
    for namespace in namespaces.values():
        with use_netns(namespace):
            lines = Path("/proc/thread-self/net/dev").read_text().splitlines()
        total += sum(int(line.split()[9]) for line in lines if "eth" in line)
    return total


def _write_configuration(plan: Plan) -> None:
    REMOTE_TEMP.mkdir(parents=True)
    os.chown(REMOTE_TEMP, USER_ID, USER_ID)
    Path("/run/sshd").mkdir(mode=0o755)
    (ROOT / "passwd").write_text(ACCOUNTS)
    bind(str(ROOT / "passwd"), "/etc/passwd")
    for key in ("host_key", "user_key"):
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", ROOT / key], check=True, timeout=60)
    addresses = ",".join(host.address for host in plan.hosts)
    (ROOT / "known_hosts").write_text(f"{addresses} {(ROOT / 'host_key.pub').read_text()}")
    (ROOT / "sshd_config").write_text(SERVER_SETTINGS)
    aliases = "".join(f"Host {host.name}\nHostName {host.address}\n" for host in plan.hosts)
    SSH_CONFIG.write_text(aliases + CLIENT_SETTINGS)


def _start_sshd(name: str) -> None:
    Path("/proc/sys/net/ipv4/ping_group_range").write_text(f"{USER_ID} {USER_ID}")
    # As on a real host, a send buffer starts small.
    send_buffer = Path("/proc/sys/net/ipv4/tcp_wmem")
    send_buffer.write_text(f"4096 16384 {send_buffer.read_text().split()[-1]}")
    (ROOT / name).mkdir()
    for tool in TOOLS:
        (ROOT / name / tool).symlink_to(f"/usr/bin/{tool}")
    environment = f"SetEnv=PATH={ROOT / name} TMPDIR={REMOTE_TEMP}"
    subprocess.run(["/usr/sbin/sshd", "-f", ROOT / "sshd_config", "-o", environment], check=True, timeout=60)
