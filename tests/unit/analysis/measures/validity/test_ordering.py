"""Tests of the caveats about the order of links and hosts, and about what nodes are told."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from testbed.analysis.checks.fairness import check_knowledge, find_ranked_structures
from testbed.analysis.checks.network import find_tied_routes
from testbed.network.model import Channel, Link, Network, Site, Tcp
from testbed.record.results import create_empty_results
from testbed.spec.loader.network_checks import check_idle_links
from testbed.spec.network.topology import Topology
from testbed.spec.run import Compute
from tests.support.small_runs import make_small_run, star


def build_diamond(first: Channel, second: Channel) -> Network:
    sites = (Site("a", ("server",)), Site("b", ()), Site("c", ()), Site("d", ("w1",)))
    links = [Link(end, middle, channel, channel) for middle, channel in (("b", first), ("c", second)) for end in "ad"]
    return Network("diamond", sites, tuple(links), ("w1",), "server")


@pytest.mark.parametrize(
    ("second", "severities"),
    [(Channel(1e8, 0.005), ["warning"]), (Channel(1e7, 0.005), ["note"]), (Channel(1e8, 0.006), [])],
)
def test_tied_routes_are_named(second, severities):
    network = build_diamond(Channel(1e7, 0.005), second)
    caveats = list(find_tied_routes(network))
    (idle,) = check_idle_links(Topology(network, Tcp()))
    assert (idle.severity == "warning") == bool(severities)
    assert [caveat.severity for caveat in caveats] == severities
    assert all("takes d > b > a, and never d > c > a" in caveat.text for caveat in caveats)


def test_graphs_by_rank_are_named_unless_the_workers_are_interchangeable():
    equal = star(*[Channel(1e7, 0.01)] * 4)
    unequal = star(*[Channel(1e7, 0.01)] * 3, Channel(1e6, 0.01))
    settings = {"ssgd": {}, "netmax": {}, "hop": {"graph": "measured"}, "dpsgd": {}, "allreduce": {}}

    def find(network):
        changes = {"network": network, "compute": Compute(0.1)}
        runs = {name: make_small_run(name, 1, hyper, **changes) for name, hyper in settings.items()}
        return list(find_ranked_structures(runs, {}))

    (caveat,) = find(unequal)
    assert caveat.subject == ("dpsgd", "allreduce") and "dpsgd's ring graph" in caveat.text
    assert find(equal) == []


def test_pacing_is_labelled_whenever_it_is_on():
    def check(tcp):
        specs = {(name, 1): replace(make_small_run(name), tcp=tcp) for name in ("ssgd", "allreduce")}
        return list(
            check_knowledge(SimpleNamespace(results=replace(create_empty_results(), specs=specs), display_names={}))
        )

    (caveat,) = check(Tcp(ring_pacing=True))
    assert (caveat.severity, caveat.subject) == ("warning", ("allreduce",)) and "idealised" in caveat.text
    assert check(Tcp()) == []
