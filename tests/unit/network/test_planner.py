"""Tests of planned addresses, names, routes and expected path properties."""

import json
from ipaddress import ip_address, ip_network

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from testbed.network import routes
from testbed.network.model import MIN_QUEUE_SIZE, Channel, Link, Network, Site, Tcp
from testbed.network.plan import Plan
from testbed.network.planner import plan_network
from testbed.spec.serialisation import deserialise, serialise


def draw_channel(draw: st.DrawFn) -> Channel:
    return Channel(
        rate=draw(st.sampled_from([None, 1e6, 20e6, 1e9])),
        # few values, so that equally long paths are common
        delay=draw(st.sampled_from([0.0, 0.001, 0.002, 0.003, 0.1])),
    )


@st.composite
def networks(draw: st.DrawFn) -> Network:
    """Generate a connected network: a random spanning tree plus extra links."""
    count = draw(st.integers(1, 7))
    sites = tuple(
        Site(f"site {i}", tuple(f"h{i}.{k}" for k in range(draw(st.integers(0, 3)))), draw_channel(draw))
        for i in range(count)
    )
    pairs = {(draw(st.integers(0, i - 1)), i) for i in range(1, count)}
    if count > 1:
        extra_pairs = st.tuples(st.integers(0, count - 1), st.integers(0, count - 1)).filter(lambda p: p[0] < p[1])
        pairs |= draw(st.sets(extra_pairs, max_size=6))
    links = tuple(Link(sites[a].name, sites[b].name, draw_channel(draw), draw_channel(draw)) for a, b in sorted(pairs))
    return Network("drawn", sites, links, workers=())


def trace_route(net_plan: Plan, source: str, target: str) -> list[str]:
    """Return the egress ports that a packet traverses under destination-based forwarding."""
    address = ip_address(next(host.address for host in net_plan.hosts if host.name == target))
    ends = {end.address: end.node for veth in net_plan.veth_pairs for end in (veth.a, veth.b)}
    start = next(host for host in net_plan.hosts if host.name == source)
    node, names = start.router, [f"{source}>{start.router}"]
    sites = {router.name: router.site for router in net_plan.routers}
    while node != target:
        assert len(names) <= len(net_plan.routers) + 1, f"a loop: {names}"
        attached = [w.b.node for w in net_plan.veth_pairs if w.a.node == node and w.b.address == str(address)]
        if attached:
            names.append(f"{node}>{target}")
            node = attached[0]
            continue
        (gateway,) = [
            route.gateway
            for route in net_plan.routes
            if route.node == node and address in ip_network(f"{route.prefix}/{route.prefix_length}")
        ]
        names.append(f"{sites[node]}>{sites[ends[gateway]]}")
        node = ends[gateway]
    return names


@pytest.mark.exhaustive
@settings(max_examples=150)
@given(networks())
def test_routes_match_expected_rtt_and_bandwidth(network: Network) -> None:
    net_plan = plan_network(network, Tcp())
    ports = {port.name: port.channel for port in net_plan.ports}
    assert len(ports) == len(net_plan.ports)
    assert {(e.source, e.target) for e in net_plan.expectations} == {
        (a, b) for a in network.hosts for b in network.hosts if a != b
    }
    for expected in net_plan.expectations:
        forward, backward = (
            trace_route(net_plan, *pair)
            for pair in ((expected.source, expected.target), (expected.target, expected.source))
        )
        channels = [ports.get(name, Channel()) for name in forward + backward]
        round_trip = routes.compute_rtt(network, expected.source, expected.target)
        assert sum(c.delay for c in channels) == pytest.approx(round_trip, abs=1e-12)
        assert expected.round_trip == round_trip
        rates = [ports[name].rate for name in forward if name in ports and ports[name].rate is not None]
        assert expected.rate == min(rates, default=None)
        assert expected.rate is None or ports[str(expected.bottleneck)].rate == expected.rate


@given(networks())
def test_names_and_addresses_are_unique_and_valid(network: Network) -> None:
    net_plan = plan_network(network, Tcp())
    ends = [end for veth in net_plan.veth_pairs for end in (veth.a, veth.b)]
    for values in (
        [end.address for end in ends] + [router.address for router in net_plan.routers],
        [end.index for end in ends],
        [end.mac for end in ends],
        [(end.node, end.interface) for end in ends],
        [host.name for host in net_plan.hosts] + [router.name for router in net_plan.routers],
    ):
        assert len(set(values)) == len(values)
    assert all(len(end.interface) <= 15 and end.interface.isascii() for end in ends)
    assert all(" " not in end.interface and "/" not in end.interface for end in ends)
    for veth in net_plan.veth_pairs:
        subnet = ip_network(f"{veth.a.address}/30", strict=False)
        assert [str(a) for a in subnet.hosts()] == [veth.a.address, veth.b.address]


@given(networks())
@pytest.mark.slow
def test_json_round_trip(network: Network) -> None:
    net_plan = plan_network(network, Tcp())
    assert deserialise(Plan, json.loads(json.dumps(serialise(net_plan)))) == net_plan


def make_network(forward: Channel, backward: Channel, lan: Channel | None = None) -> Network:
    sites = (Site("a", ("h1", "h2"), lan or Channel()), Site("b", ("h3",)))
    return Network("pair", sites, (Link("a", "b", forward, backward),), ("h1",))


def test_addresses_follow_the_scheme() -> None:
    net_plan = plan_network(make_network(Channel(), Channel()), Tcp())
    assert [(h.address, h.gateway) for h in net_plan.hosts] == [
        ("10.0.0.2", "10.0.0.1"),
        ("10.0.0.6", "10.0.0.5"),
        ("10.1.0.2", "10.1.0.1"),
    ]
    assert net_plan.veth_pairs[-1].a.address == "172.16.0.1"
    assert net_plan.veth_pairs[0].b.interface == "h1-eth0"
    assert [(r.node, r.prefix, r.prefix_length, r.gateway) for r in net_plan.routes] == [
        ("r_a", "10.1.0.0", 16, "172.16.0.2"),
        ("r_b", "10.0.0.0", 16, "172.16.0.1"),
    ]


def test_default_queue_sizes() -> None:
    network = make_network(Channel(100e6, 0.03), Channel(10e6, 0.01), Channel(1e9, 0.001))
    queues = {port.name: port.channel.queue for port in plan_network(network, Tcp()).ports}
    # Both directions use the link's RTT of 40 ms.
    assert queues["a>b"] == 100e6 * 0.04 / 8
    assert queues["b>a"] == 10e6 * 0.04 / 8
    assert queues["r_a>h2"] == 1_514_000  # Linux default; the BDP is only 250,000
    assert queues["h1>r_a"] > 2**30  # more than any TCP window, so that a host never drops its own packets
    slow = plan_network(make_network(Channel(1e6, 0.01), Channel(1e6, 0.01, queue=5000)), Tcp())
    assert {p.name: p.channel.queue for p in slow.ports} == {"a>b": MIN_QUEUE_SIZE, "b>a": 5000}


def test_buffer_size_is_four_bdps_within_limits() -> None:
    def get_max_buffer(network: Network, tcp: Tcp) -> str:
        return next(s.value for s in plan_network(network, tcp).sysctls if s.key.endswith("tcp_rmem")).split()[-1]

    high_bdp = make_network(Channel(1e9, 0.1), Channel(1e9, 0.1))
    assert int(get_max_buffer(high_bdp, Tcp())) == 100_000_000
    assert int(get_max_buffer(make_network(Channel(1e6, 0.1), Channel(1e6, 0.1)), Tcp())) == 6 * 1024 * 1024
    assert int(get_max_buffer(high_bdp, Tcp(buffer=65536))) == 65536
    huge_bdp = make_network(Channel(25e9, 0.2), Channel(25e9, 0.2))
    assert int(get_max_buffer(huge_bdp, Tcp())) == 2**31 - 1  # 5 GB would overflow an int


def test_random_loss_disables_gso() -> None:
    assert plan_network(make_network(Channel(1e6), Channel(1e6)), Tcp()).gso_max_segs == 10
    lossy = plan_network(make_network(Channel(1e6, loss=0.01), Channel(1e6, loss=0.02)), Tcp())
    assert lossy.gso_max_segs == 1
    (expected,) = [e for e in lossy.expectations if (e.source, e.target) == ("h1", "h3")]
    assert expected.loss == pytest.approx(1 - 0.99 * 0.98)


def test_sanitises_long_and_non_ascii_names() -> None:
    name = "a-rather-long-host-name"
    sites = (Site("São Paulo/1", (name,)), Site("São Paulo 1", ("h",)))
    net_plan = plan_network(Network("n", sites, (Link(sites[0].name, sites[1].name, Channel(), Channel()),), ()), Tcp())
    assert net_plan.veth_pairs[0].b.interface == "h0-eth0"
    assert len({router.name for router in net_plan.routers}) == 2
    assert all(router.name.isidentifier() and router.name.isascii() for router in net_plan.routers)


@pytest.mark.parametrize("links", [0, 2])
def test_rejects_disconnected_sites_and_parallel_links(links: int) -> None:
    link = Link("a", "b", Channel(), Channel())
    network = Network("odd", (Site("a", ("h1",)), Site("b", ("h2",))), (link,) * links, ())
    with pytest.raises(ValueError, match="odd: "):
        plan_network(network, Tcp())
