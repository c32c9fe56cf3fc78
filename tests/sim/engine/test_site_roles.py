"""Tests of the placement and lookup of per-site roles."""

from dataclasses import replace

import pytest

from testbed.api import Algorithm, Node, NoHyper
from testbed.engines.sim.trial import trial
from testbed.network.model import Channel, Link, Network, Placement, Site

NEAR, FAR = Channel(20e6, 0.001), Channel(20e6, 0.050)
NETWORK = Network(
    "three",
    (Site("hub", ("server",)), Site("a", ("w1", "w2")), Site("b", ("spare", "w3")), Site("c", ("w4",))),
    (Link("hub", "a", FAR, FAR), Link("a", "b", FAR, FAR), Link("b", "c", NEAR, NEAR)),
    ("w1", "w2", "w3", "w4"),
    "server",
)


class Regional(Algorithm[NoHyper]):
    """Workers that each send one message to the nearest `region` node."""

    roles = ("server", "region")
    site_roles = ("region",)

    async def server(self, node: Node) -> None: ...

    async def region(self, node: Node) -> None: ...

    async def worker(self, node: Node) -> None:
        assert node.nearest("server") == node.server and node.nearest("monitor") == ""
        await node.send(node.nearest("region"), "hello")


def find_targets(network: Network) -> dict[str, str]:
    return {row["source"]: row["target"] for row in trial(Regional, network=network).messages}


@pytest.mark.parametrize(
    ("network", "expected"),
    [
        # By default, the role runs on the first worker of each site.
        (NETWORK, ("region@w1", "region@w1", "region@w3", "region@w4")),
        # The server host takes precedence in its site.
        (replace(NETWORK, server="spare"), ("region@w1", "region@w1", "region@spare", "region@w4")),
        # Explicit placement: the site of w4 has no region, and b is closer than a.
        (replace(NETWORK, roles=(Placement("region", ("w2", "spare")),)), ("region@w2", "region@w2", "spare", "spare")),
    ],
)
def test_workers_find_nearest_region(network: Network, expected: tuple[str, ...]) -> None:
    assert find_targets(network) == dict(zip(NETWORK.workers, expected, strict=True))
