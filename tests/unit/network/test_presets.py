"""Tests of the built-in topologies."""

import dataclasses

import pytest

from testbed.network.model import Channel, Link, Network, Site
from testbed.network.presets import UNSHAPED, mesh, ring, star, two_racks
from testbed.network.routes import compute_rtt, find_site_paths, get_bottleneck_rate

UP, DOWN = Channel(rate=10e6, delay=0.02), Channel(rate=50e6, delay=0.03)
LAN = Channel(rate=1e9, delay=0.001)


def test_star_layout() -> None:
    network = star([(UP, DOWN)] * 3, LAN)
    assert network.workers == ("w1", "w2", "w3")
    assert network.server == "server"
    assert network.get_site("server").name == "hub"
    assert len(network.sites) == 4 and len(network.links) == 3
    assert all(network.get_site(worker).hosts == (worker,) for worker in network.workers)
    assert get_bottleneck_rate(network, "w2", "server") == UP.rate
    assert get_bottleneck_rate(network, "server", "w2") == DOWN.rate
    assert compute_rtt(network, "w2", "server") == pytest.approx(0.02 + 0.03 + 4 * 0.001)
    assert find_site_paths(network)["site1"]["site3"] == ["site1", "hub", "site3"]


def test_star_preserves_link_order() -> None:
    fast, slow = Channel(rate=100e6, delay=0.01), Channel(rate=10e6, delay=0.1)
    network = star([(fast, fast), (slow, slow)])
    assert get_bottleneck_rate(network, "w1", "server") == 100e6
    assert compute_rtt(network, "w2", "server") == pytest.approx(0.2)


@pytest.mark.parametrize(("workers", "num_a", "num_b"), [(8, 4, 4), (5, 3, 2), (2, 1, 1)])
def test_two_racks_split_workers(workers: int, num_a: int, num_b: int) -> None:
    network = two_racks(workers, LAN, (UP, DOWN))
    a, b = network.sites
    assert a.hosts == ("server", *network.workers[:num_a])
    assert b.hosts == network.workers[num_a:] and len(b.hosts) == num_b
    assert network.links == (Link("rack-b", "rack-a", UP, DOWN),)
    assert get_bottleneck_rate(network, network.workers[-1], "server") == UP.rate
    assert get_bottleneck_rate(network, "w1", "server") == LAN.rate


def test_routing_policies() -> None:
    sites = tuple(Site(name, (f"h-{name}",)) for name in "abcd")
    delays = {"ab": 0.010, "bc": 0.010, "ac": 0.100, "cd": 0.001, "bd": 0.030}
    links = tuple(Link(*pair, Channel(delay=delay), Channel(delay=delay)) for pair, delay in delays.items())
    network = Network("four", sites, links, ("h-a",))
    assert find_site_paths(network)["a"]["c"] == ["a", "b", "c"]  # 20 ms versus 100 ms
    assert find_site_paths(network)["a"]["d"] == ["a", "b", "c", "d"]  # 21 ms versus 40 ms
    direct = dataclasses.replace(network, routes="fewest-links")
    assert find_site_paths(direct)["a"]["c"] == ["a", "c"]
    assert find_site_paths(direct)["a"]["d"] == ["a", "b", "d"]  # tie on hop count: 40 ms versus 101 ms


def test_ring_and_mesh_layout() -> None:
    up, down = Channel(1e6, 0.01), Channel(2e6, 0.02)
    ring_net, mesh_net = ring(5, UNSHAPED, (up, down)), mesh(5, UNSHAPED, (up, down))
    assert [(link.a, link.b) for link in ring_net.links] == [(f"site{i}", f"site{i % 5 + 1}") for i in range(1, 6)]
    assert len(mesh_net.links) == 5 * 4 / 2 and len({frozenset((link.a, link.b)) for link in mesh_net.links}) == 10
    for network in (ring_net, mesh_net):
        assert network.workers == ("w1", "w2", "w3", "w4", "w5") and network.get_site("server").hosts == (
            "server",
            "w1",
        )
        assert {(link.forward, link.backward) for link in network.links} == {(up, down)}
    # In the ring, the forward path has two hops and the return path has three 10 ms hops. Mesh paths are direct.
    assert compute_rtt(ring_net, "w1", "w3") == pytest.approx(2 * 0.01 + 3 * 0.01)
    assert compute_rtt(mesh_net, "w1", "w3") == pytest.approx(0.03)
