"""Every network key on generated scripts and on the same networks in YAML. docs/mininet.md lists the differences."""

import random
from dataclasses import replace
from itertools import product

import pytest

from testbed.spec.importers.mininet.section import MininetSection
from testbed.spec.network.sites import SitesSection
from testbed.spec.network.topology import parse_topology

KEYS = {
    "bandwidth": {"bandwidth": "7 Mbit/s"},
    "slowdown": {"slowdown": 4},
    "loss": {"loss": "1%"},
    "mtu": {"mtu": 1200},
    "connection_bandwidth": {"connection_bandwidth": "1 Mbit/s"},
    "processing": {"processing": {"throughput": "30 Mbit/s", "sites": ["s2"]}},
    "ecn": {"ecn": "10 kB"},
    "ecmp": {"ecmp": True},
    "server": {"server": "h21"},
    "workers": {"workers": ["h31", "h12"]},
    "roles": {"roles": {"monitor": "h31"}},
    "routes": {"routes": "fewest-links"},
    "forwarding": {"forwarding": "sdn"},
    "controller": {"controller": "ryu.app.simple_switch_13"},
    "nat": {"nat": {"sites": ["s2"]}},
    "events": {"events": [{"at": "1 s", "between": ["s1", "s2"], "slowdown": 3}]},
    "traffic": {"traffic": [{"between": ["h12", "h31"], "bandwidth": "1 Mbit/s"}]},
    "tcp": {"tcp": {"streams": 2}},
    "name": {"name": "other"},
    "source": {"source": "measured"},
    "coordinates": {"coordinates": {"s1": [48.9, 2.4]}},
    "lan": {"lan": {"bandwidth": "300 Mbit/s", "delay": "2 ms"}},
    "default_bandwidth": {"default_bandwidth": "40 Mbit/s"},
    "default_delay": {"default_delay": "3 ms"},
    "default_rtt": {"default_rtt": "6 ms"},
    "args": {"args": []},
    "backpressure": {"backpressure": False},
}
"""An example for each field."""
SCRIPT_ONLY = MininetSection.model_fields.keys() - SitesSection.model_fields.keys()


class Twins:
    """Switches with two hosts each. The hosts' links have a rate on every other switch."""

    def __init__(self, seed, directory):
        rng = random.Random(seed)
        switches = [f"s{number}" for number in range(1, rng.randint(4, 7))]
        pairs = [(rng.choice(switches[:index]), switches[index]) for index in range(1, len(switches))]
        if seed % 2:  # close a loop
            pairs.append(("s2", "s3") if ("s1", "s3") in pairs else ("s1", "s3"))
        self.links = {pair: (rng.randint(5, 50), rng.randint(1, 40)) for pair in pairs}
        self.hosts = {switch: [f"h{switch[1:]}1", f"h{switch[1:]}2"] for switch in switches}
        self.host_rates = {switch: rng.randint(60, 900) for switch in switches[seed % 2 :: 2]}
        self.directory = directory
        lines = ["from mininet.link import TCLink", "from mininet.net import Mininet", "net = Mininet(link=TCLink)"]
        for switch, hosts in self.hosts.items():
            lines.append(f"net.addSwitch({switch!r})")
            lines += [f"net.addLink(net.addHost({h!r}), {switch!r}, bw={self.host_rates.get(switch)})" for h in hosts]
        for (a, b), (rate, delay) in self.links.items():
            lines.append(f"net.addLink({a!r}, {b!r}, bw={rate}, delay='{delay}ms')")
        (directory / "twin.py").write_text("\n".join(lines))

    def load_script(self, keys):
        return parse_topology({"use": "./twin.py:__main__", "server": "h11"} | keys, [], self.directory)

    def load_yaml(self, keys):
        sites = {switch: {"hosts": hosts, "lan": self._write_lan(switch, keys)} for switch, hosts in self.hosts.items()}
        links = [
            {"between": list(pair), "bandwidth": f"{rate} Mbit/s", "delay": f"{delay} ms"}
            for pair, (rate, delay) in self.links.items()
        ]
        shared = {key: value for key, value in keys.items() if key not in SCRIPT_ONLY}
        return parse_topology(
            {"name": "twin", "sites": sites, "links": links, "server": "h11"} | shared, [], self.directory
        )

    def _write_lan(self, switch, keys):
        """Write out the documented effects of keys on the links of a script's hosts."""
        rate = self.host_rates.get(switch)
        if rate and "bandwidth" in keys:
            rate = 7
        if not rate and "default_bandwidth" in keys:
            rate = 40
        lan = {}
        if rate:
            lan["bandwidth"] = f"{rate / keys.get('slowdown', 1)} Mbit/s"
        if keys.keys() & {"default_delay", "default_rtt"}:
            lan["delay"] = "3 ms"
        return lan | keys.get("lan", {})


@pytest.fixture(scope="module", params=range(4))
def twins(request, tmp_path_factory):
    return Twins(request.param, tmp_path_factory.mktemp("twins"))


def describe(topology):
    """Return the settings of a network, without the sizes of its WAN queues, which follow Mininet's in a script."""
    network = topology.network
    links = [
        replace(
            link, forward=replace(link.forward, queue=None), backward=replace(link.backward, queue=None), outer_rtt=0
        )
        for link in network.links
    ]
    controller = network.controller and replace(network.controller, exports=None, project=".")
    network = replace(network, links=links, script=None, controller=controller)
    return network, topology.events, topology.traffic, topology.tcp, topology.coordinates, topology.source


def test_every_key_has_an_example():
    fields = MininetSection.model_fields.keys() | SitesSection.model_fields.keys()
    assert KEYS.keys() == fields - {"mininet", "sites", "links"}


def test_each_key_gives_the_same_links_alone_and_with_the_keys_that_change_all_links(twins):
    for first, second in product(KEYS.values(), [{}, KEYS["bandwidth"], KEYS["slowdown"], KEYS["loss"]]):
        keys = first | second
        assert describe(twins.load_script(keys)) == describe(twins.load_yaml(keys)), keys


def test_event_and_loss_reach_the_links_of_hosts_only_in_the_script(twins):
    keys = {"loss": "1%", "events": [{"at": "1 s", "site": "s1", "slowdown": 2}]}
    script = twins.load_script(keys)
    plain = twins.load_yaml(keys)
    host_links = {frozenset(("h11", "s1")), frozenset(("h12", "s1"))}
    assert set(map(frozenset, script.events[0].links)) == set(map(frozenset, plain.events[0].links)) | host_links
    lossy = {frozenset((link.a, link.b)) for link in script.network.links if link.forward.loss == 0.01}
    assert lossy == set(map(frozenset, twins.links)) | host_links
    assert not any(site.lan.loss for site in plain.network.sites)
