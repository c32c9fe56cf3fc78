"""Tests that emulated networks match their specification."""

import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from testbed.network.model import Channel, Link, Network, Site
from tests.support import small_networks
from tests.support.guest import SCRIPTS, RunInGuest, write_plan

RTT_TOLERANCE = 1e-4
"""Absolute RTT tolerance in seconds."""
GOODPUT_TOLERANCE = 0.01
"""Relative goodput tolerance around 1448/1514 of the bottleneck bandwidth."""


@pytest.mark.parametrize(
    "make", [small_networks.make_star, small_networks.make_chain, small_networks.make_shallow_buffer_star]
)
def test_rtt_and_goodput_match_specification(run_in_guest: RunInGuest, tmp_path: Path, make: Any) -> None:
    network: Network = make()
    result = run_in_guest(SCRIPTS / "measure_network.py", write_plan(tmp_path, network))
    count = len(network.hosts)
    assert len(result["trips"]) == count * (count - 1)
    for trip in result["trips"]:
        assert trip["measured"] == pytest.approx(trip["expected"], abs=RTT_TOLERANCE)
    bottlenecks = {flow["bottleneck"] for flow in result["flows"]}
    assert bottlenecks >= {f"{link.a}>{link.b}" for link in network.links}
    for flow in result["flows"]:
        assert flow["measured"] == pytest.approx(flow["expected"], rel=GOODPUT_TOLERANCE), flow
    assert result["disagreements"] == []
    for name in bottlenecks:
        assert result["counters"][name]["bytes"] > 3_000_000
        assert result["counters"][name]["drops"] == 0


def test_routes_may_be_asymmetric(run_in_guest: RunInGuest, tmp_path: Path) -> None:
    """Two hops forwards are shorter than one hop backwards, so every round trip goes once around the ring."""
    sites = tuple(Site(name, (f"h{name}",)) for name in "abc")
    links = tuple(Link(a, b, Channel(10e6, 0.005), Channel(10e6, 0.050)) for a, b in ("ab", "bc", "ca"))
    network = Network("ring", sites, links, ("ha", "hb", "hc"))
    result = run_in_guest(SCRIPTS / "measure_network.py", write_plan(tmp_path, network))
    assert [trip["measured"] for trip in result["trips"]] == pytest.approx([0.015] * 6, abs=RTT_TOLERANCE)
    assert [result["counters"][port]["bytes"] for port in ("b>a", "c>b", "a>c")] == [0, 0, 0]


@pytest.mark.slow
def test_loss_and_jitter_distributions(run_in_guest: RunInGuest, tmp_path: Path) -> None:
    result = run_in_guest(
        SCRIPTS / "measure_loss_and_jitter.py", write_plan(tmp_path, small_networks.make_lossy_chain())
    )
    repeat = run_in_guest(
        SCRIPTS / "measure_loss_and_jitter.py", write_plan(tmp_path, small_networks.make_lossy_chain())
    )
    assert repeat == result, "results differ for the same seed"
    # Four standard errors of 4,000 draws.
    assert result["arrived"] == pytest.approx(0.9, abs=4 * (0.09 / 4000) ** 0.5)
    assert result["lost"] == round(4000 * (1 - result["arrived"]))
    assert result["steady"] == pytest.approx([0.020, 0.020], abs=RTT_TOLERANCE)
    assert result["mean"] == pytest.approx(0.020, abs=4 * 0.002 / 4000**0.5)
    assert result["deviation"] == pytest.approx(0.002, rel=4 / (2 * 4000) ** 0.5)
    # 68.3% for a normal distribution, compared with 57.7% for a uniform one.
    assert result["within one deviation"] == pytest.approx(0.683, abs=0.03)


@pytest.fixture
def observed(run_in_guest: RunInGuest, tmp_path: Path) -> dict[str, Any]:
    if shutil.which("ping") is None:
        pytest.skip("no ping")
    result: dict[str, Any] = run_in_guest(
        SCRIPTS / "exercise_mininet.py", write_plan(tmp_path, small_networks.make_chain())
    )
    return result


@pytest.mark.exhaustive
def test_mininet_compatibility(observed: dict[str, Any]) -> None:
    assert observed["names"] == ["e1", "m1", "m2", "r_east", "r_middle", "r_west", "west-1"]
    assert observed["before"], "the shell must start lazily"
    assert observed["cmd"].split() == ["one", "two"]
    assert observed["popen"] == 2  # subnet route and default route
    assert observed["shell popen"] == "42\n"
    assert "10.1.0.2/30" in observed["pexec"][0]
    assert observed["pexec"][2] == 0
    assert observed["interrupted after"] < 1
    assert observed["pid"]
    assert observed["between"] == ["r_west-eth1<->r_middle-eth2"]
    assert observed["status"]
    assert observed["pair loss"] == 0
    # The path avoids the middle site's 0.5 ms LAN links. The first packet has no extra delay.
    assert observed["ping"] == pytest.approx([70.0, 70.0, 70.0], abs=0.1)
    assert observed["router"]
    assert observed["added"]
    assert observed["removed"] == 1

    text = observed["command line"]
    assert "available nodes are: \ne1 m1 m2 r_east r_middle r_west west-1" in text
    assert "m1 m1-eth0:r_middle-eth0" in text
    assert "r_middle-eth0<->m1-eth0 (OK OK)" in text
    assert "0% dropped (12/12 received)" in text
    assert "2 packets transmitted, 2 received" in text
    assert "rtt min/avg/max/mdev = 51.0" in text
    assert "noqueue" in text
    assert "qdisc netem 1: dev r_middle-eth3 root" in text
    assert "10.1.0.2" in text

    port = ["r_west", "r_west-eth1"]
    assert observed["delay"] == [*port, "netem delay", 10_000_000, 7_000_000]
    assert observed["rate"][:4] == [*port, "htb rate", 12_500_000]
    assert observed["queue"] == [*port, "bfifo limit", 250_000, 1000]
    assert observed["gone"][:4] == [*port, "qdisc 1:", "netem"]
    assert observed["tc delay"] == observed["tc rate"] == observed["tc queue"] == observed["tc gone"] == ""

    assert observed["changed trip"] == pytest.approx(0.151, abs=RTT_TOLERANCE)
    assert observed["changed rate"] == pytest.approx(20e6 * 1448 / 1514, rel=GOODPUT_TOLERANCE)
    assert observed["restored"] == pytest.approx(0.051, abs=RTT_TOLERANCE)
    assert observed["no such port"].endswith("r_middle r_middle-eth3: netem: No such device")


def test_guest_modules_avoid_heavy_imports() -> None:
    code = "import sys, testbed.engines.mininet.build, testbed.engines.mininet.probe\n"
    code += "import testbed.engines.programs.session\n"
    code += "print([m for m in ('networkx', 'numpy', 'pandas', 'setuptools', 'distutils') if m in sys.modules])"
    result = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert result.stdout == "[]\n"


@pytest.mark.slow
def test_queueing_delay_by_discipline(run_in_guest: RunInGuest, tmp_path: Path) -> None:
    """A bulk transfer fills a FIFO, stays below RED's upper threshold, and adds at most 5 ms under CoDel."""
    result = run_in_guest(SCRIPTS / "measure_queueing.py", write_plan(tmp_path, small_networks.make_qdisc_star()))
    full = 1e3 * 8 * 100_000 / 5e6
    fifo, codel, red = result["means"].values()
    assert 40 + 0.5 * full < fifo <= 40 + 1.05 * full
    assert codel < 40 + 5 and codel < red < 40 + full / 2
    assert all(result["drops"][f"site0>site{i}"] > 0 for i in (1, 2, 3))


@pytest.mark.exhaustive
def test_single_flow_saturates_long_fat_network(run_in_guest: RunInGuest, tmp_path: Path) -> None:
    """1 Gbit/s at a 200 ms RTT needs 25 MB in flight, which takes a few seconds to reach."""
    result = run_in_guest(
        SCRIPTS / "measure_ramp_up.py",
        write_plan(tmp_path, small_networks.make_long_fat_network()),
        "14",
        "cubic",
        "bbr",
    )
    full = 1000 * 1448 / 1514
    assert result["cubic"][8:] == pytest.approx([full] * 6, rel=0.02)
    # BBR lets the queue run empty for 0.2 s every 10 s.
    assert sorted(result["bbr"][6:])[3:] == pytest.approx([full] * 5, rel=0.02)
