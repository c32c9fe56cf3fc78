"""Whether a controller routes around the links that events cut."""

import pytest

from testbed.network.dynamics import may_reroute
from testbed.spec.network.topology import parse_topology


@pytest.mark.parametrize(
    ("event", "forwarding", "expected"),
    [
        ({"between": ["a", "b"], "cut": True}, "sdn", True),
        ({"site": "b", "cut": True}, "sdn", True),  # a and c then use their own link
        ({"between": ["a", "b"], "cut": True}, "routed", False),
        ({"between": ["a", "b"], "slowdown": 9}, "sdn", False),
        ({"between": ["a", "c"], "cut": True}, "sdn", False),  # no route uses it
        ({"between": ["c", "d"], "cut": True}, "sdn", False),  # there is no other way
    ],
)
def test_only_a_cut_with_a_detour_reroutes(event: dict, forwarding: str, expected: bool) -> None:
    rtts = {"ab": 10, "bc": 10, "ac": 50, "cd": 10}
    section = {
        "sites": {site: {"hosts": [f"h{site}"]} for site in "abcd"},
        "links": [{"between": list(ends), "bandwidth": "1 Mbit/s", "rtt": f"{rtt} ms"} for ends, rtt in rtts.items()],
        "routes": "least-delay",
        "forwarding": forwarding,
        "events": [{"at": "5 s", **event}],
    }
    topology = parse_topology(section, [])
    assert may_reroute(topology.network, topology.events) == expected
    assert not may_reroute(topology.network, topology.events, end=5)
