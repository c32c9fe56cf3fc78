"""`testbed network measure` on hosts that run sshd and iperf3 in a guest, under an unprivileged account."""

import shutil
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import yaml

from testbed.network.routes import compute_rtt, get_connection_rate
from testbed.spec.network.topology import load_topology
from testbed.tools.measure.records import load_measurements
from tests.support import measured_networks
from tests.support.guest import SCRIPTS, boot
from tests.support.iperf3 import skip_if_iperf3_spins
from tests.support.timeout import TIMEOUT

pytestmark = [
    pytest.mark.exhaustive,
    pytest.mark.skipif(
        not all(map(shutil.which, ("/usr/sbin/sshd", "ssh", "iperf3", "ping"))),
        reason="needs sshd and iperf3: testbed/setup/packages.sh measure",
    ),
]
NETWORK = """
sites:
  a: {hosts: [ada, dan], lan: {bandwidth: 1 Gbit/s}}
  b: {hosts: [bob]}
  c: {hosts: [cat]}
links:
  - {between: [a, b], rtt: 10 ms, bandwidth: 4 Mbit/s}
  - {between: [a, c], rtt: 10 ms, bandwidth: 4 Mbit/s}
tcp: {buffer: default}
"""
MAX_TRAFFIC = 75e6
# Sends for a minute, whatever size it is given, and cannot be stopped with SIGTERM.
RUNAWAY_IPERF3 = """
trap '' TERM
for argument; do
    shift
    case $argument in
        --bytes) argument=--time is_size=1 ;;
        *) [ -z "$is_size" ] || argument=60 is_size= ;;
    esac
    set -- "$@" "$argument"
done
/usr/bin/iperf3 "$@"
"""
PAIR_NETWORK = """
sites: {a: {hosts: [ada]}, b: {hosts: [bob]}}
links: [{between: [a, b], rtt: 20 ms, bandwidth: 40 Mbit/s, backward: {bandwidth: 12 Mbit/s}}]
tcp: {buffer: default}
"""
PAIR = measured_networks.TrueNetwork("asymmetric pair", yaml.safe_load(PAIR_NETWORK), model_size=1_000_000)
PAIR_TRAFFIC = 65e6


@pytest.fixture(autouse=True)
def require_single_threaded_iperf3() -> None:
    skip_if_iperf3_spins()


def test_pair_is_measured_and_checked_within_the_limit(kernel: Path, tmp_path: Path) -> None:
    """The limit shortens the tests of the fast direction."""
    measured_networks.survey_network(kernel, tmp_path, PAIR, duration=2, max_traffic=PAIR_TRAFFIC)
    result = measured_networks.finish_measurement(tmp_path, PAIR)
    assert "Exchanging 1 MB" in result.stdout and "in emulation" in result.stdout
    assert not result.stderr, result.stdout + result.stderr
    measured = load_topology(tmp_path / "measured.yaml").network
    assert compute_rtt(measured, "w1", "w2") == pytest.approx(0.02, rel=0.05)
    assert get_connection_rate(measured, "w1", "w2") == pytest.approx(40e6, rel=0.05)
    assert get_connection_rate(measured, "w2", "w1") == pytest.approx(12e6, rel=0.05)


def test_limit_holds_if_iperf3_ignores_it(kernel: Path, tmp_path: Path) -> None:
    iperf3 = measured_networks.write_iperf3(tmp_path / "runaway", RUNAWAY_IPERF3)
    outcome = measured_networks.try_survey(kernel, tmp_path, PAIR, 60, PAIR_TRAFFIC, iperf3)
    assert outcome["error"].startswith("ada: stopped after sending")
    assert outcome["sent"] <= PAIR_TRAFFIC  # a minute at 40 Mbit/s is 300 MB


def test_round_times_match_those_of_the_true_network(kernel: Path, tmp_path: Path) -> None:
    """ssh makes the timing vary between runs. No flows share a link in this mesh, so that hardly matters."""
    network = replace(measured_networks.generate_network(1), model_size=2_000_000)
    measured_networks.survey_network(kernel, tmp_path, network, duration=3)
    result = measured_networks.finish_measurement(tmp_path, network)
    assert "s in reality" in result.stdout and "s in emulation" in result.stdout
    assert not result.stderr
    errors = measured_networks.compare_round_times(tmp_path, network)
    assert errors == pytest.approx({"fedavg": 0, "allreduce": 0}, abs=0.1)


def assert_failed(result: dict[str, Any], code: int, message: str, num_lines: int) -> None:
    assert result["code"] == code, result
    assert result["stderr"].startswith(message), result
    assert len(result["stderr"].strip().splitlines()) == num_lines, result
    assert result["iperfs"] == 0, result


def test_limits_and_failures(kernel: Path, tmp_path: Path) -> None:
    plan = measured_networks.write_true_network(tmp_path, yaml.safe_load(NETWORK))
    arguments = plan, str(tmp_path), str(MAX_TRAFFIC)
    results = boot(kernel, tmp_path, SCRIPTS / "disrupt_survey.py", *arguments, timeout=TIMEOUT, allow_polling=True)

    # Without the limit, four tests of 10 s at 1 Gbit/s would send 5 GB.
    assert MAX_TRAFFIC / 3 < results["limit"]["sent"] <= results["limit"]["charged"] <= MAX_TRAFFIC

    assert_failed(results["missing tool"], 2, "dan: cannot find iperf3; install", num_lines=1)
    assert_failed(results["unknown key"], 2, "ada: cannot log in (Host key verification failed)", num_lines=1)
    assert not list(tmp_path.glob("refused*"))

    assert_failed(results["closed port"], 1, "ada cannot connect to cat", num_lines=2)
    assert "TCP port 5201" in results["closed port"]["stderr"]
    assert_failed(results["interrupt"], 130, "", num_lines=0)
    assert results["interrupt"]["files"] == 0
    # Nothing can reach the server on the lost host, so it must have expired.
    assert_failed(results["lost host"], 1, "cat: the connection was lost", num_lines=2)

    # Each command continued the previous one.
    assert "ada to bob" in results["closed port"]["stdout"]
    assert "ada to bob" not in results["interrupt"]["stdout"]
    assert len(load_measurements(tmp_path / "kept.measurements.json").tests) == 5
    kept = load_topology(tmp_path / "kept.yaml")
    assert "incomplete" in kept.source
    assert kept.network.workers == ("w1", "w2")
    assert compute_rtt(kept.network, "w1", "w2") == pytest.approx(0.010, rel=0.05)
    assert get_connection_rate(kept.network, "w1", "w2") == pytest.approx(4e6, rel=0.1)
