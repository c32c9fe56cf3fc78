"""`testbed network measure` with the iperf3 of each Debian release, whose options behave differently.

The hosts are network namespaces in real time. From version 3.16, a sender that has finished spins without a system
call, which would stop a guest's virtual time.
"""

import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from testbed.system.downloads.debian import list_configured_suites, open_mirror
from testbed.tools.measure.records import load_measurements

pytestmark = [pytest.mark.timeout(1800), pytest.mark.skipif(not list_configured_suites(), reason="no Debian mirror")]
RELEASES = {"3.9": ("bullseye", "libssl1.1"), "3.12": ("bookworm", "libssl3"), "3.18": ("trixie", "libssl3t64")}
"""The release with each version of iperf3, and its package of OpenSSL."""
MAX_TRAFFIC = 100_000_000
UNSHARE = ("unshare", "--map-root-user", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc")
NETWORK = """
set -e
export PATH=$PWD/bin:$PATH:/usr/sbin:/sbin
mount -t tmpfs tmpfs /run
for host in ada bob; do ip netns add $host; done
ip -n ada link add wan type veth peer name wan netns bob
for end in ada:1 bob:2; do
    ip -n ${end%:*} address add 192.0.2.${end#*:}/24 dev wan
    ip -n ${end%:*} link set wan up
    tc -n ${end%:*} qdisc add dev wan root tbf rate 100mbit burst 32kb limit 300kb
done
"""
COUNT_SENT = "for host in ada bob; do ip netns exec $host cat /sys/class/net/wan/statistics/tx_bytes; done >sent"
SSH = 'shift $(($# - 2))\nexec ip netns exec "$@"'
"""Stands in for ssh, whose last arguments are a host and a command."""


def unpack_iperf3(version: str, directory: Path) -> Path:
    """Unpack iperf3 and its libraries from the mirror, and return their root."""
    release, openssl = RELEASES[version]
    root = directory / "root"
    with open_mirror(release) as mirror:
        for package in ("iperf3", "libiperf0", "libsctp1", "libc6", openssl):
            (directory / package).mkdir()
            file = mirror.download(package, mirror.list_versions(package)[0], directory / package)
            subprocess.run(["dpkg-deb", "--extract", file, root], check=True, timeout=300)
    return root


def write_programs(directory: Path, root: Path) -> None:
    """Write `ssh`, and an `iperf3` that uses the libraries of its release, which may be newer than this machine's."""
    loader = next(root.glob("**/x86_64-linux-gnu/ld-linux-x86-64.so.2"))
    libraries = f"{root}/usr/lib/x86_64-linux-gnu:{root}/lib/x86_64-linux-gnu"
    iperf3 = shlex.join(map(str, (loader, "--library-path", libraries, root / "usr/bin/iperf3")))
    directory.mkdir()
    for name, script in {"ssh": SSH, "iperf3": f'exec {iperf3} "$@"'}.items():
        (directory / name).write_text(f"#!/bin/sh\n{script}\n")
        (directory / name).chmod(0o755)


def run_on_network(directory: Path, script: str) -> subprocess.CompletedProcess[str]:
    command = [*UNSHARE, "sh", "-c", NETWORK + script]
    return subprocess.run(command, cwd=directory, capture_output=True, text=True, timeout=400, check=False)


def measure_pair(directory: Path) -> subprocess.CompletedProcess[str]:
    """Run the command, and write the bytes that each host has sent to the file `sent`."""
    command = [sys.executable, "-m", "testbed", "network", "measure", "ada=192.0.2.1", "bob=192.0.2.2", "--yes"]
    command += ["--duration", "3 s", "--model-size", "2 MB", "--max-traffic", f"{MAX_TRAFFIC} B"]
    return run_on_network(directory, f"{shlex.join(command)}\n{COUNT_SENT}")


@pytest.mark.parametrize("version", RELEASES)
def test_pair_is_measured_and_checked_within_the_limit(version: str, tmp_path: Path) -> None:
    if error := run_on_network(tmp_path, "").stderr:
        pytest.skip(f"cannot create a shaped network: {error}")
    write_programs(tmp_path / "bin", unpack_iperf3(version, tmp_path))
    banner = subprocess.check_output([tmp_path / "bin" / "iperf3", "--version"], text=True, timeout=60)
    assert banner.split()[1] == version

    result = measure_pair(tmp_path)
    assert result.returncode == 0, result.stdout + result.stderr
    assert " s in reality" in result.stdout
    assert (f"iperf3 {version} on ada" in " ".join((tmp_path / "measured.yaml").read_text().split())) == (
        version == "3.9"
    )
    assert load_measurements(tmp_path / "measured.measurements.json").is_finished
    # Unlimited, the four tests alone would send 150 MB.
    assert MAX_TRAFFIC / 3 < sum(map(int, (tmp_path / "sent").read_text().split())) <= MAX_TRAFFIC
