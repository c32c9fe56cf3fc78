"""Tests for presets, explicit sites and named networks."""

from pathlib import Path

import pytest

from testbed.network.model import MIN_QUEUE_SIZE, Channel, Placement
from testbed.network.routes import compute_rtt, get_bottleneck_rate
from testbed.spec.network.topology import load_topology
from testbed.spec.parsing.diagnostics import SpecError
from tests.support.network_files import SITES, TOPOLOGIES, collect_errors, parse_network


def test_single_mapping_applies_to_all_links() -> None:
    network = parse_network("preset: star\nworkers: 3\nlinks: {bandwidth: 10 Mbit/s, rtt: 40 ms, loss: 1%}").network
    assert {link.forward for link in network.links} == {Channel(rate=10e6, delay=0.02, loss=0.01)}
    assert len(network.workers) == 3


def test_infers_worker_count_from_links() -> None:
    network = parse_network(
        "preset: star\nlinks:\n- {bandwidth: 1 Mbit/s, delay: 1 ms}\n- {bandwidth: 2 Mbit/s, delay: 2 ms}"
    ).network
    assert [link.backward.rate for link in network.links] == [1e6, 2e6]


def test_direction_overrides_shared_values() -> None:
    link = "{delay: 10 ms, bandwidth: 10 Mbit/s, up: {bandwidth: 1 Mbit/s, queue: 64 kB}, down: {jitter: 1 ms}}"
    network = parse_network(f"preset: two-racks\nworkers: 2\nlink: {link}").network
    assert network.links[0].forward == Channel(rate=1e6, delay=0.01, queue=64000)

    assert network.links[0].backward == Channel(rate=10e6, delay=0.01, jitter=0.001)


def test_queue_accepts_drain_time() -> None:
    """100 ms at 100 Mbit/s is 1.25 MB. Short drain times are clamped to the minimum queue size."""
    link = "{delay: 10 ms, bandwidth: 10 Mbit/s, queue: 100 ms, up: {bandwidth: 100 Mbit/s}, down: {queue: 1 ms}}"
    (result,) = parse_network(f"preset: two-racks\nworkers: 2\nlink: {link}").network.links
    assert (result.forward.queue, result.backward.queue) == (1_250_000, MIN_QUEUE_SIZE)


def test_explicit_sites() -> None:
    network = parse_network(
        """
        sites:
          paris: {hosts: [s, w1], lan: {bandwidth: 1 Gbit/s}}
          tokyo: {hosts: [w2]}
          transit: {}
        links:
          - {between: [paris, transit], bandwidth: 10 Mbit/s, delay: 5 ms, backward: {bandwidth: 5 Mbit/s}}
          - {between: [transit, tokyo], bandwidth: 20 Mbit/s, delay: 50 ms}
        server: s
        """
    ).network
    assert network.workers == ("w1", "w2")
    assert network.get_site("w1").lan == Channel(rate=1e9)
    assert get_bottleneck_rate(network, "s", "w2") == 10e6
    assert get_bottleneck_rate(network, "w2", "s") == 5e6
    assert compute_rtt(network, "s", "w2") == pytest.approx(0.11)


def test_builtin_networks() -> None:
    star = parse_network("star", TOPOLOGIES)
    assert star == load_topology(TOPOLOGIES / "star.yaml")
    assert star.network.name == "star"
    racks = parse_network("use: two-racks\ntcp: {congestion: bbr}", TOPOLOGIES)
    assert racks.tcp.congestion == "bbr"
    lan, link = "{bandwidth: 1 Gbit/s, delay: 50 us}", "{bandwidth: 100 Mbit/s, delay: 10 ms}"
    assert racks.network == parse_network(f"preset: two-racks\nworkers: 8\nlan: {lan}\nlink: {link}").network


def test_search_order_and_error_locations(tmp_path: Path) -> None:
    (tmp_path / "star.yaml").write_text("preset: star\n\nworkers: 0\nlinks: {bandwidth: 1 Mbt/s, delay: 1 ms}\n")
    assert collect_errors("star", tmp_path, TOPOLOGIES) == [
        f"{tmp_path}/star.yaml:3: workers: must be at least 1, got 0.",
        f'{tmp_path}/star.yaml:4: links.bandwidth: unknown unit in "1 Mbt/s"; did you mean "Mbit/s"?',
    ]
    with pytest.raises(SpecError, match=r"star\.yaml:3: workers"):
        load_topology(tmp_path / "star.yaml")


@pytest.mark.parametrize(
    ("text", "start", "expected"),
    [
        (
            "two-rack",
            "net.yaml:1: ",
            '"two-rack" is not a built-in network; did you mean "two-racks"?',
        ),
        ("../topologies/star", "net.yaml:1: ", '"../topologies/star" is not a built-in network.'),
        ("[1]", "net.yaml:1: ", 'expected a network name or a mapping with "preset" or "sites", got a list.'),
        ("use: two-rack", "net.yaml:1: use: ", 'did you mean "two-racks"?'),
        ("\nprest: star", "net.yaml:2: prest: ", '"prest" is not a known key; did you mean "preset"?'),
        ("workers: 3", "net.yaml:1: ", 'missing "preset" or "sites"; add one of them or use a network name.'),
        ("preset: str", "net.yaml:1: preset: ", '"str" is not a preset; did you mean "star"?'),
    ],
)
def test_rejects_unknown_network(text: str, start: str, expected: str) -> None:
    (message,) = collect_errors(text, TOPOLOGIES)
    assert message.startswith(start)
    assert expected in message


@pytest.mark.parametrize(
    ("link", "location", "expected"),
    [
        ("{throughput: 1 Mbit/s, delay: 1 ms}", "links.throughput", 'is not a known key; did you mean "bandwidth"?'),
        ("{bandwith: 1 Mbit/s, delay: 1 ms}", "links.bandwith", 'is not a known key; did you mean "bandwidth"?'),
        ("{delay: 1 ms}", "links.bandwidth", 'missing required key; use e.g. "bandwidth: 100 Mbit/s".'),
        (
            "{bandwidth: 1 Mbit/s}",
            "links.delay",
            'missing required key; use e.g. "delay: 20 ms" (one-way) or "rtt: 40 ms".',
        ),
        ("{bandwidth: , delay: 1 ms}", "links.bandwidth", 'missing value; use e.g. "bandwidth: 100 Mbit/s".'),
        ("{bandwidth: 1 Mbit/s, delay: 1 ms, rtt: 2 ms}", "links.rtt", 'cannot be combined with "delay"'),
        ("{bandwidth: 1 Mbit/s, rtt: 2 ms, up: {delay: 2 ms}}", "links.up.delay", 'remove "rtt"'),
        (
            "{bandwidth: 1 Mbit/s, delay: 0 ms, jitter: 1 ms}",
            "links.jitter",
            'jitter requires a non-zero delay; add e.g. "delay: 20 ms".',
        ),
        (
            "{bandwidth: 1 Mbit/s, delay: 1 ms, queue: 500 B}",
            "links.queue",
            "must be at least 1514 B (one frame), got 500 B.",
        ),
        ("{bandwidth: 1 Mbit/s, delay: 1 ms, queue: -5 ms}", "links.queue", 'must not be negative, got "-5 ms".'),
        (
            "{bandwidth: 1 Mbit/s, delay: 1 ms, loss: 0.1}",
            "links.loss",
            '0.1 has no unit; did you mean "10%" or "0.1%"?',
        ),
        ("{bandwidth: 1 Mbit/s, delay: 1 ms, loss: 120%}", "links.loss", 'must be at most 100%, got "120%".'),
        ("{bandwidth: 0 Mbit/s, delay: 1 ms}", "links.bandwidth", 'must be greater than 0, got "0 Mbit/s".'),
        (
            "[{bandwidth: 1 Mbit/s, delay: 1 ms}]",
            "links",
            "expected one link per worker (2), got 1; for identical links, use a single mapping.",
        ),
        (
            "fast",
            "links",
            'expected a link such as {bandwidth: 100 Mbit/s, delay: 20 ms} or a list with one per worker, got "fast".',
        ),
    ],
)
def test_rejects_invalid_link(link: str, location: str, expected: str) -> None:
    (message,) = collect_errors(f"preset: star\nworkers: 2\nlinks: {link}")
    assert message.startswith(f"net.yaml:3: {location}: ")
    assert expected in message


def test_validates_lan_like_link() -> None:
    (message,) = collect_errors(
        "preset: star\nworkers: 2\nlinks: {bandwidth: 1 Mbit/s, delay: 1 ms}\nlan: {queue: 64 kB}",
    )
    assert message.startswith("net.yaml:4: lan.queue: a queue requires a bandwidth limit")


@pytest.mark.parametrize(
    ("old", "new", "start", "expected"),
    [
        (
            "paris: {",
            "pa>ris: {",
            "net.yaml:3: sites.pa>ris: ",
            'invalid site name "pa>ris": ">" is reserved for link directions in results.',
        ),
        ("paris: {", "HUB: {", "net.yaml:3: sites.HUB: ", 'name "HUB" is already used by a site.'),
        ("[w2]", "[w_2]", "net.yaml:3: sites.paris.hosts[0]: ", 'invalid host name "w_2"'),
        (
            "[w2]",
            "[worker-0000]",
            "net.yaml:3: sites.paris.hosts[0]: ",
            'invalid host name "worker-0000"; use up to 10 lower-case letters',
        ),
        ("[w2]", "[w1]", "net.yaml:3: sites.paris.hosts[0]: ", 'name "w1" is already used by a host.'),
        ("[w2]", "[hub]", "net.yaml:3: sites.paris.hosts[0]: ", 'name "hub" is already used by a site.'),
        ("[hub, paris]", "[hub, pari]", "net.yaml:5: links[0].between[1]: ", 'did you mean "paris"?'),
        ("[hub, paris]", "[hub, hub]", "net.yaml:5: links[0].between: ", "to itself"),
        ("links:", "links: []\nx:", "net.yaml:4: links: ", 'no path from "hub" to "paris"'),
        (
            "links:",
            "server: w\nlinks:",
            "net.yaml:4: server: ",
            '"w" is not a host of this network; did you mean',
        ),
        ("links:", "workers: [w1, w1]\nlinks:", "net.yaml:4: workers[1]: ", 'duplicate worker "w1".'),
        ("links:", "workers: [w7]\nlinks:", "net.yaml:4: workers[0]: ", '"w7" is not a host of this network'),
        ("links:", "workers: []\nlinks:", "net.yaml:4: workers: ", "at least one worker is required."),
        (
            "links:",
            "tcp: {congestion: cubc}\nlinks:",
            "net.yaml:4: tcp.congestion: ",
            'did you mean "cubic"?',
        ),
    ],
)
def test_rejects_invalid_sites(old: str, new: str, start: str, expected: str) -> None:
    errors = collect_errors(SITES.replace(old, new, 1))
    assert any(message.startswith(start) and expected in message for message in errors), errors


def test_rejects_sites_without_links() -> None:
    assert any('no path from "hub" to "paris"' in message for message in collect_errors(SITES.partition("links:")[0]))


NETWORKS = [
    pytest.param(SITES + "server: s\n", id="sites"),
    pytest.param("preset: star\nworkers: 2\nlinks: {bandwidth: 1 Mbit/s, delay: 1 ms}\n", id="star"),
    pytest.param("preset: two-racks\nworkers: 2\nlink: {bandwidth: 1 Mbit/s, delay: 1 ms}\n", id="two-racks"),
]
"""Networks with a server and the workers w1 and w2."""


@pytest.mark.parametrize("text", NETWORKS)
def test_all_network_forms_accept_roles(text: str, tmp_path: Path) -> None:
    server = parse_network(text).network.server
    (tmp_path / "mine.yaml").write_text(text)
    roles = f"roles: {{monitor: w1, gg: [{server}, w2]}}"
    for network in (parse_network(text + roles).network, parse_network(f"use: mine\n{roles}", tmp_path).network):
        assert network.roles == (Placement("monitor", ("w1",)), Placement("gg", (server or "", "w2")))
        assert network.get_hosts("monitor") == ("w1",)
        assert network.get_hosts("server") == network.get_hosts("elsewhere") == (server,)
        assert network.workers == ("w1", "w2")


def test_use_merges_roles(tmp_path: Path) -> None:
    (tmp_path / "mine.yaml").write_text(SITES + "server: s\nroles: {monitor: w1, gg: w2}\n")
    network = parse_network("use: mine\nroles: {gg: w1, server: w2}", tmp_path).network
    assert [network.get_hosts(role) for role in ("monitor", "gg", "server")] == [("w1",), ("w1",), ("w2",)]
    assert network.workers == ("s", "w1")  # non-server hosts, in file order
    (message,) = collect_errors("use: mine\nroles: {gg: w11}", tmp_path)
    assert message.startswith('net.yaml:2: roles.gg: "w11" is not a host of this network; did you mean "w1"')
    (message,) = collect_errors("use: mine\nroles: {server: [s, w1, w2]}", tmp_path)
    assert message.startswith("net.yaml:2: roles.server: all hosts are servers")


def test_server_shorthand_is_equivalent() -> None:
    assert parse_network(SITES + "roles: {server: s}") == parse_network(SITES + "server: s")
    assert parse_network(SITES + "roles: {server: [s]}") == parse_network(SITES + "server: s")


def test_several_servers() -> None:
    network = parse_network(SITES + "roles: {server: [w2, s]}").network
    assert (network.server, network.get_hosts("server")) == ("w2", ("w2", "s"))
    assert network.workers == ("w1",)
    colocated = parse_network(SITES + "roles: {server: [w2, s]}\nworkers: [w1, w2]").network
    assert (colocated.get_hosts("server"), colocated.workers) == (("w2", "s"), ("w1", "w2"))
    star = parse_network(
        "preset: star\nworkers: 2\nlinks: {bandwidth: 1 Mbit/s, delay: 1 ms}\nroles: {server: [w1, w2]}"
    ).network
    assert (star.get_hosts("server"), star.workers) == (("w1", "w2"), ("w1", "w2"))


@pytest.mark.parametrize("text", NETWORKS)
@pytest.mark.parametrize(
    ("roles", "location", "expected"),
    [
        ("{monitor: w11}", ".monitor", '"w11" is not a host of this network; did you mean "w1"'),
        ("{monitor: [w1, w7]}", ".monitor[1]", '"w7" is not a host of this network'),
        ("{monitor: [w1, w1]}", ".monitor[1]", 'duplicate host "w1".'),
        ("{monitor: []}", ".monitor", "expected a host or a list of hosts such as [w1, w2], got an empty list."),
        ("{monitor: }", ".monitor", "expected a host or a list of hosts such as [w1, w2], got an empty value."),
        ("{monitor: 3}", ".monitor", "expected a host or a list of hosts such as [w1, w2], got 3."),
        ("{monitor: [3]}", ".monitor[0]", "expected a host name, got 3."),
        ("{worker: w1}", ".worker", 'reserved role name; list workers under "network.workers".'),
        ("{workers: w1}", ".workers", 'reserved role name; list workers under "network.workers".'),
        ("{a b: w1}", ".a b", 'invalid role "a b"; use the name of an algorithm method, e.g. "monitor".'),
        ("{class: w1}", ".class", 'invalid role "class"; use the name of an algorithm method, e.g. "monitor".'),
        ("w1", "", 'expected a mapping of roles to hosts such as {monitor: w1}, got "w1".'),
    ],
)
def test_rejects_invalid_roles(text: str, roles: str, location: str, expected: str) -> None:
    (message,) = collect_errors(f"{text}roles: {roles}")
    assert message.startswith(f"net.yaml:{text.count(chr(10)) + 1}: roles{location}: ")
    assert expected in message


def test_rejects_conflicting_server_keys() -> None:
    (message,) = collect_errors(SITES + "server: s\nroles: {server: w1}")
    assert message == 'net.yaml:7: roles.server: cannot be combined with "server: s"; remove one.'


def test_rejects_duplicate_link() -> None:
    (message,) = collect_errors(SITES + "  - {between: [paris, hub], bandwidth: 1 Mbit/s, delay: 1 ms}\n")
    assert message.startswith("net.yaml:6: links[1].between: ")
    assert "already connected by links[0]" in message
