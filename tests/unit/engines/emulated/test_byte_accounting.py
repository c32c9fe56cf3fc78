"""Tests of the comparison between TCP and port byte counts."""

from dataclasses import replace

import pytest

from testbed.engines.emulated.byte_accounting import reconcile
from testbed.network.model import Channel, Link, Network, Site
from tests.support.result_factory import make_run_spec


@pytest.mark.parametrize(("num_frames", "agree"), [(1100, True), (1000, True), (900, False)])
def test_allows_for_queue_drops(num_frames: int, agree: bool) -> None:
    """TCP sent 1,100 full frames, of which 100 were retransmissions, so at least 1,000 left the port."""
    link = Channel(10e6, 0.01)
    sites = (Site("a", ("w1",)), Site("b", ("w2",)))
    network = Network("line", sites, (Link("a", "b", link, link),), ("w1", "w2"))
    connections = [{"node": "w1", "peer": "w2", "bytes": 1100 * 1448, "again": 100 * 1448, "segments": 1100}]
    sizes = {"a>b": num_frames * 1514, "b>a": 0}
    links = [{"port": port, "time": 9.0, "bytes": size, "queue": 0} for port, size in sizes.items()]
    run = replace(make_run_spec("ssgd", 1), network=network)
    result = reconcile(run, {"w1": "w1", "w2": "w2"}, connections, [], links)
    assert result["ports"][0] == {"port": "a>b", "tcp": 1100 * 1514, "wire": num_frames * 1514, "agree": agree}
