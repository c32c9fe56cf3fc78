"""Tests of network fidelity checks and byte accounting."""

from dataclasses import replace

import pytest

from testbed.engines.emulated.byte_accounting import reconcile
from testbed.engines.emulated.port_monitor import UtilisationMeter
from testbed.engines.mininet import probe
from testbed.engines.mininet.fidelity import ProbeSettings, measure_fidelity
from testbed.engines.mininet.probe import (
    GoodputResult,
    RttResult,
    find_mismatches,
    format_mismatches,
    select_bottleneck_pairs,
)
from testbed.network.model import Change, Channel, Link, Network, Site, Tcp
from testbed.network.planner import plan_network
from testbed.network.presets import UNSHAPED, mesh
from testbed.spec.run import FidelityConfig
from tests.support.result_factory import make_run_spec


def test_bottleneck_sampling_is_seeded() -> None:
    link = Channel(10e6, 0.01)
    net_plan = plan_network(mesh(6, UNSHAPED, (link, link)), Tcp())
    all_pairs = select_bottleneck_pairs(net_plan)
    assert len({entry.bottleneck for entry in all_pairs}) == 30
    first, repeated, other = (select_bottleneck_pairs(net_plan, 7, seed) for seed in (1, 1, 2))
    assert len(first) == 7 and first == repeated != other and set(first) | set(other) <= set(all_pairs)
    assert select_bottleneck_pairs(net_plan, 30, 1) == all_pairs and select_bottleneck_pairs(net_plan, 0, 1) == ()


def test_formats_mismatches_as_table() -> None:
    rtts = (RttResult("w1", "w2", 0.040, 0.0402, 0.0, 1), RttResult("w1", "server", 0.040, None, 0.0, 1))
    flows = (GoodputResult("w2", "w1", "b>a", 10e6, 9.5e6, 1),)
    mismatches = find_mismatches(rtts, flows)
    assert format_mismatches(mismatches).splitlines() == [
        "from  to      metric            measured      expected",
        "w1    w2      RTT               40.200 ms     40.000 ms",
        "w1    server  RTT               no reply      40.000 ms",
        "w2    w1      goodput over b>a  9.500 Mbit/s  10.000 Mbit/s",
    ]
    assert str(mismatches[0]) == "w1 to w2: RTT 40.200 ms, expected 40.000 ms"
    assert len(find_mismatches(rtts, flows, FidelityConfig(round_trip=1e-3, goodput=0.1))) == 1


def test_retries_rtt_outside_tolerance(monkeypatch: pytest.MonkeyPatch) -> None:
    rtts = iter((0.0415, 0.0402, 1.0))
    monkeypatch.setattr(
        probe, probe.measure_rtts.__name__, lambda *_, **__: (RttResult("w1", "w2", 0.040, next(rtts), 0.0, 9),)
    )
    network, tolerance = (
        plan_network(mesh(2, UNSHAPED, (Channel(), Channel())), Tcp()),
        FidelityConfig(round_trip=1e-3, flows=0),
    )
    record, mismatches = measure_fidelity(None, network, tolerance, 1, settings=ProbeSettings(max_attempts=3))
    assert record["round_trips"][0]["measured"] == 0.0402 and mismatches == []


def test_skips_goodput_if_bdp_exceeds_memory() -> None:
    """The bandwidth-delay product of 25 Gbit/s and 200 ms is 625 MB."""
    channel = Channel(25e9, 0.1)
    sites = (Site("a", ("w1",)), Site("b", ("w2",)))
    net_plan = plan_network(Network("fat", sites, (Link("a", "b", channel, channel),), ("w1", "w2")), Tcp())
    flow = probe.measure_goodput(None, net_plan, "w1", "w2")
    assert (flow.expected, flow.measured, flow.bytes) == (25e9 * 1448 / 1514, None, 0)
    assert find_mismatches((), (flow,)) == []


def test_port_bytes_equal_tcp_bytes_plus_headers() -> None:
    """On the line a - b - c, data from w1 to w3 and the returning ACKs each traverse two links."""
    link = Channel(10e6, 0.01)
    sites = (Site("a", ("w1",)), Site("b", ("w2",)), Site("c", ("w3",)))
    network = Network("line", sites, (Link("a", "b", link, link), Link("b", "c", link, link)), ("w1", "w2", "w3"))
    connections = [
        {"node": "w1", "peer": "w3", "bytes": 144_800, "again": 1448, "segments": 100},
        {"node": "w3", "peer": "w1", "bytes": 0, "again": 0, "segments": 50},
        {"node": "server@w1", "peer": "w2", "bytes": 28_960, "again": 0, "segments": 20},
    ]
    samples = (
        ("a>b", 0.0, 0),
        ("a>b", 9.0, 181_680),
        ("a>b", 5.0, 7),
        ("b>a", 9.0, 0),
        ("b>c", 9.0, 0),
        ("c>b", 9.0, 0),
    )
    links = [{"port": port, "time": time, "bytes": size, "queue": 0} for port, time, size in samples]
    hosts = {"w1": "w1", "w2": "w2", "w3": "w3", "server@w1": "w1"}
    run = replace(make_run_spec("ssgd", 1), network=network)
    totals = reconcile(run, hosts, connections, [{"bytes": 170_000}], links)
    assert (totals["messages"], totals["tcp"], totals["sent_again"]) == (170_000, 173_760, 1448)
    ports = {port["port"]: port for port in totals["ports"]}
    assert ports["a>b"] == {"port": "a>b", "tcp": 173_760 + 66 * 120, "wire": 181_680, "agree": True}
    assert ports["b>c"]["tcp"] == 144_800 + 66 * 100 and not ports["b>c"]["agree"]
    assert ports["c>b"]["tcp"] == ports["b>a"]["tcp"] == 66 * 50


def test_utilisation_accounts_for_rate_changes() -> None:
    """With 8 Mbit/s for 0.5 s and 2 Mbit/s afterwards, the first two seconds allow 625,000 and 250,000 bytes."""
    port = UtilisationMeter(8e6)
    assert port.sample(0.0, 0) is None
    port.set_rate(0.5, 2e6)
    assert port.sample(1.0, 312_500) == pytest.approx(0.5)
    assert port.sample(2.0, 312_500 + 250_000) == pytest.approx(1.0)
    assert UtilisationMeter(None).sample(1.0, 5) is None


def test_buffers_cover_delay_increase_on_static_route() -> None:
    """The direct route remains in use when its delay rises to 200 ms: 100 Mbit/s * 0.4 s / 8 = 5 MB."""
    link, slow = Channel(100e6, 0.010), Channel(100e6, 0.200)
    network = mesh(3, UNSHAPED, (link, link))
    slow_link = replace(network.links[0], forward=slow, backward=slow)
    settings = {entry.key: entry.value for entry in plan_network(network, Tcp(), [Change(1.0, slow_link)]).sysctls}
    assert settings["net/ipv4/tcp_wmem"].split()[-1] == str(4 * 5_000_000)
