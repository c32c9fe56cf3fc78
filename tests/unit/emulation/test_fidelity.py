"""What is measured of a network, and whether three counts of the same bytes agree."""

from __future__ import annotations

from dataclasses import replace

import pytest

from testbed.emulation import probe
from testbed.emulation.fidelity import ProbeSettings, measure
from testbed.emulation.probe import Goodput, RoundTrip, bottleneck_pairs, disagreements, listed
from testbed.engines.emulated.byte_accounting import reconcile
from testbed.engines.emulated.port_monitor import Utilisation
from testbed.network.model import Change, Channel, Link, Network, Site, Tcp
from testbed.network.planner import plan
from testbed.network.presets import UNSHAPED, mesh
from testbed.spec.run import Fidelity
from tests.support.result_factory import run_spec


def test_of_many_ports_the_seed_chooses_one_in_each_part() -> None:
    link = Channel(10e6, 0.01)
    whole = plan(mesh(6, UNSHAPED, (link, link)), Tcp())
    every = bottleneck_pairs(whole)
    assert len({one.bottleneck for one in every}) == 30
    first, again, other = (bottleneck_pairs(whole, 7, seed) for seed in (1, 1, 2))
    assert len(first) == 7 and first == again != other and set(first) | set(other) <= set(every)
    assert bottleneck_pairs(whole, 30, 1) == every and bottleneck_pairs(whole, 0, 1) == ()


def test_what_is_off_stands_in_a_table() -> None:
    trips = (RoundTrip("w1", "w2", 0.040, 0.0402, 0.0, 1), RoundTrip("w1", "server", 0.040, None, 0.0, 1))
    flows = (Goodput("w2", "w1", "b>a", 10e6, 9.5e6, 1),)
    found = disagreements(trips, flows)
    assert listed(found).splitlines() == [
        "from  to      what              measured      expected",
        "w1    w2      round trip        40.200 ms     40.000 ms",
        "w1    server  round trip        no answer     40.000 ms",
        "w2    w1      goodput over b>a  9.500 Mbit/s  10.000 Mbit/s",
    ]
    assert str(found[0]) == "w1 to w2: round trip 40.200 ms, expected 40.000 ms"
    assert len(disagreements(trips, flows, Fidelity(round_trip=1e-3, goodput=0.1))) == 1


def test_round_trips_that_a_busy_machine_made_longer_are_measured_again(monkeypatch: pytest.MonkeyPatch) -> None:
    found = iter((0.0415, 0.0402, 1.0))
    monkeypatch.setattr(probe, "round_trips", lambda *_, **__: (RoundTrip("w1", "w2", 0.040, next(found), 0.0, 9),))
    network, tolerance = plan(mesh(2, UNSHAPED, (Channel(), Channel())), Tcp()), Fidelity(round_trip=1e-3, flows=0)
    record, faults = measure(None, network, tolerance, 1, settings=ProbeSettings(attempts=3))
    assert record["round_trips"][0]["measured"] == 0.0402 and faults == []


def test_a_link_that_no_memory_can_fill_is_not_taken_for_a_faulty_one() -> None:
    """25 Gbit/s and 200 ms have 625 MB under way."""
    channel = Channel(25e9, 0.1)
    sites = (Site("a", ("w1",)), Site("b", ("w2",)))
    planned = plan(Network("fat", sites, (Link("a", "b", channel, channel),), ("w1", "w2")), Tcp())
    flow = probe.goodput(None, planned, "w1", "w2")
    assert (flow.expected, flow.measured, flow.bytes) == (25e9 * 1448 / 1514, None, 0)
    assert disagreements((), (flow,)) == []


def test_a_port_carries_what_tcp_sent_over_it_and_its_headers() -> None:
    """a - b - c: what w1 sends to w3 crosses two links, the answers of w3 the same two the other way."""
    link = Channel(10e6, 0.01)
    sites = (Site("a", ("w1",)), Site("b", ("w2",)), Site("c", ("w3",)))
    network = Network("line", sites, (Link("a", "b", link, link), Link("b", "c", link, link)), ("w1", "w2", "w3"))
    connections = [
        {"node": "w1", "peer": "w3", "bytes": 144_800, "again": 1448, "segments": 100},
        {"node": "w3", "peer": "w1", "bytes": 0, "again": 0, "segments": 50},
        {"node": "server@w1", "peer": "w2", "bytes": 28_960, "again": 0, "segments": 20},
    ]
    read = (("a>b", 0.0, 0), ("a>b", 9.0, 181_680), ("a>b", 5.0, 7), ("b>a", 9.0, 0), ("b>c", 9.0, 0), ("c>b", 9.0, 0))
    links = [{"port": port, "time": time, "bytes": size, "queue": 0} for port, time, size in read]
    hosts = {"w1": "w1", "w2": "w2", "w3": "w3", "server@w1": "w1"}
    run = replace(run_spec("ssgd", 1), network=network)
    found = reconcile(run, hosts, connections, [{"bytes": 170_000}], links)
    assert (found["messages"], found["tcp"], found["sent_again"]) == (170_000, 173_760, 1448)
    ports = {port["port"]: port for port in found["ports"]}
    assert ports["a>b"] == {"port": "a>b", "tcp": 173_760 + 66 * 120, "wire": 181_680, "agree": True}
    assert ports["b>c"]["tcp"] == 144_800 + 66 * 100 and not ports["b>c"]["agree"]
    assert ports["c>b"]["tcp"] == ports["b>a"]["tcp"] == 66 * 50


def test_a_port_is_measured_against_what_it_could_have_carried_while_its_rate_changed() -> None:
    """8 Mbit/s for half a second, then 2: 625,000 bytes in the first second, 250,000 in the next."""
    port = Utilisation(8e6)
    assert port.used(0.0, 0) is None
    port.change(0.5, 2e6)
    assert port.used(1.0, 312_500) == pytest.approx(0.5)
    assert port.used(2.0, 312_500 + 250_000) == pytest.approx(1.0)
    assert Utilisation(None).used(1.0, 5) is None


def test_sockets_have_room_for_a_delay_that_grows_on_a_path_that_stays() -> None:
    """A triangle: the direct link gets 200 ms each way, and packets keep to it. 100 Mbit/s * 0.4 s / 8 = 5 MB."""
    link, far = Channel(100e6, 0.010), Channel(100e6, 0.200)
    network = mesh(3, UNSHAPED, (link, link))
    long = replace(network.links[0], forward=far, backward=far)
    settings = {one.key: one.value for one in plan(network, Tcp(), [Change(1.0, long)]).sysctls}
    assert settings["net/ipv4/tcp_wmem"].split()[-1] == str(4 * 5_000_000)
