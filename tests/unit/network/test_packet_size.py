"""Large payloads use large packets only on networks where the size hardly changes results."""

from dataclasses import replace

import pytest

from testbed.network.model import Change
from testbed.network.planner import plan_changing_network
from testbed.spec.network.topology import Topology, parse_topology

LINK = {"bandwidth": "1 Gbit/s", "rtt": "100 ms"}
LARGE = 65_536 // 1448


def make_star(link: dict, **keys: object) -> Topology:
    return parse_topology({"preset": "star", "links": [LINK, LINK | link], **keys}, [])


@pytest.mark.parametrize(
    ("link", "keys", "payload", "segments"),
    [
        ({}, {}, 45e6, LARGE),
        ({}, {}, 1e6, 10),
        ({"rtt": "40 ms"}, {}, 45e6, 10),
        ({"bandwidth": "100 Mbit/s", "queue": "1 s"}, {}, 45e6, 10),
        ({"qdisc": "red"}, {}, 45e6, 10),
        ({"loss": "0.1%"}, {}, 45e6, 1),
        ({}, {"lan": {"bandwidth": "1 Gbit/s"}}, 45e6, 10),
        ({}, {"tcp": {"streams": 4}}, 45e6, 10),
    ],
)
def test_packet_size(link: dict, keys: dict, payload: float, segments: int) -> None:
    topology = make_star(link, **keys)
    assert plan_changing_network(topology.network, topology.tcp, (), payload=payload).gso_max_segs == segments


def test_packets_shrink_when_a_link_slows() -> None:
    topology = make_star({})
    link = topology.network.links[0]
    change = Change(5.0, replace(link, forward=replace(link.forward, rate=1e8)))
    plan = plan_changing_network(topology.network, topology.tcp, [change], payload=45e6)
    assert plan.gso_max_segs == LARGE
    assert [(update.time, update.gso_max_segs) for update in plan.host_updates] == [(5.0, 10)]
