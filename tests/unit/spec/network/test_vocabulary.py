"""The same keys mean the same on every kind of network."""

import random
from itertools import combinations, permutations
from pathlib import Path

import pytest

from testbed.network import routes
from testbed.network.model import Network
from testbed.paths import NETWORKS
from testbed.spec.loader.expand import expand
from testbed.spec.loader.matrix import expand_matrix
from testbed.spec.loader.network_checks import check_idle_links
from testbed.spec.network.topology import parse_topology
from testbed.spec.parsing.yaml_loader import parse_yaml
from tests.support.network_files import collect_errors, parse_network
from tests.support.small_experiment import FILE, load

SITES = "sites: {lyon: {hosts: [s, w1]}, graz: {hosts: [w2, w3]}}"
LINK = "between: [lyon, graz], bandwidth: 50 Mbit/s, rtt: 30 ms"


def write(keys: str = "server: s", link: str = LINK, sites: str = SITES) -> str:
    return f"{{{sites}, links: [{{{link}}}], {keys}}}"


def generate_spellings(rng: random.Random, directory: Path) -> dict[str, dict]:
    """Return one network in each form that can express it. Site i has worker i, and the first has the server."""
    shape = rng.choice(["star", "ring", "mesh", "mesh", "partial"])
    size = rng.randint(3, 6)
    sites = [f"site{number}" for number in range(1, size + 1)]
    ring = list(zip(sites, [*sites[1:], sites[0]], strict=True))
    pairs = {"star": [(site, "hub") for site in sites], "ring": ring}.get(shape, list(combinations(sites, 2)))
    if shape == "partial":
        pairs = [pair for pair in pairs if pair[0] == sites[0] or rng.random() < 0.5]
    is_uniform = rng.random() < 0.4
    values = [(rng.choice([5, 20, 100]), rng.randint(10, 300), rng.choice([0, 0.5])) for _ in pairs]
    values = [values[0]] * len(pairs) if is_uniform else values
    links = [{"bandwidth": f"{rate} Mbit/s", "rtt": f"{rtt} ms", "loss": f"{loss}%"} for rate, rtt, loss in values]
    home = "hub" if shape == "star" else sites[0]

    hosts = {site: {"hosts": [f"w{rank}"]} for rank, site in enumerate(sites, 1)}
    written = [{"between": list(pair), **link} for pair, link in zip(pairs, links, strict=True)]
    rows = [",".join(map(str, (*pair, *value))) for pair, value in zip(pairs, values, strict=True)]
    (directory / "pairs.csv").write_text("\n".join(["source,target,bandwidth_mbps,rtt_ms,loss_percent", *rows]))
    forms = {
        "yaml": {"sites": {home: {}} | hosts, "links": written},
        "matrix": {"use": "./pairs.csv", "workers": dict.fromkeys(sites, 1)},
    }
    if shape == "star":
        forms["preset"] = {"preset": "star", "links": links}
    elif is_uniform and shape != "partial":
        forms["preset"] = {"preset": shape, "workers": size, "link": links[0]}

    shared = {"server": rng.choice([home, rng.choice(sites)])}
    options = {"bandwidth": "8 Mbit/s", "slowdown": 4, "routes": rng.choice(["least-delay", "fewest-links"])}
    shared |= {key: value for key, value in options.items() if rng.random() < 0.3}
    return {name: form | shared for name, form in forms.items()}


def describe_paths(network: Network) -> dict[tuple[str, str], list]:
    """Return the bandwidth, delay and loss of each link between each pair of hosts."""
    paths = {}
    for pair in permutations(sorted(network.hosts), 2):
        channels = routes.get_channels(network, *pair)
        paths[pair] = [(channel.rate, round(channel.delay, 9), round(channel.loss, 9)) for channel in channels]
    return paths


@pytest.mark.parametrize("seed", range(60))
def test_each_form_gives_the_same_paths_or_a_warning(seed: int, tmp_path: Path) -> None:
    forms = generate_spellings(random.Random(seed), tmp_path)
    reference = parse_topology(forms.pop("matrix"), [], tmp_path)
    for form in forms.values():
        topology = parse_topology(form, [], tmp_path)
        assert topology.network.workers == reference.network.workers
        warnings = [caveat for caveat in check_idle_links(topology) if caveat.severity == "warning"]
        if "routes" in form:
            assert not warnings
        elif warnings:  # the advice removes the difference
            assert describe_paths(topology.network) != describe_paths(reference.network)
            assert any("routes: fewest-links" in caveat.action for caveat in warnings)
            topology = parse_topology(form | {"routes": "fewest-links"}, [], tmp_path)
        assert describe_paths(topology.network) == describe_paths(reference.network)


def test_network_bandwidth_replaces_that_of_every_link() -> None:
    link = "between: [lyon, graz], rtt: 30 ms, queue: 100 ms, backward: {bandwidth: 1 Mbit/s}"
    (result,) = parse_network(write("bandwidth: 16 Mbit/s, slowdown: 2", link)).network.links
    assert (result.forward.rate, result.backward.rate) == (8e6, 8e6)
    assert result.forward.queue == 100_000  # 100 ms at 1 MB/s


def test_rtt_is_twice_the_delay_everywhere(tmp_path: Path) -> None:
    (tmp_path / "rates.csv").write_text("a,b,mbit_per_s\nrome,oslo,10\n")
    sites = "sites: {lyon: {hosts: [w1], lan: {KEY: TIME}}, graz: {hosts: [w2]}}"
    link = "between: [lyon, graz], bandwidth: 1 Mbit/s, delay: 1 ms, forward: {KEY: TIME}"
    custom = write("events: [{at: 1 s, site: lyon, KEY: TIME}]", link, sites)
    for text in (custom, f"{{matrix: {tmp_path}/rates.csv, default_KEY: TIME}}"):
        with_rtt = parse_network(text.replace("KEY", "rtt").replace("TIME", "8 ms"))
        with_delay = parse_network(text.replace("KEY", "delay").replace("TIME", "4 ms"))
        assert (with_rtt.network, with_rtt.events) == (with_delay.network, with_delay.events)


@pytest.mark.parametrize(
    ("text", "hosts", "server"),
    [
        (write("server: lyon"), {"lyon": "s w1", "graz": "w2 w3"}, "s"),
        (write("server: graz, workers: [w1, graz]"), {"lyon": "s w1", "graz": "server w2 w3"}, "server"),
        (write("server: s, workers: {graz: 1, lyon: 2}"), {"lyon": "s w2 w3", "graz": "w1"}, "s"),
        (write("server: graz, workers: 3", sites="sites: {lyon: {}, graz: {}}"), {"lyon": "w1 w2", "graz": "server w3"},
         "server"),
        ("{use: aws4, workers: 5, server: tokyo}",
         {"virginia": "w1 w2", "ireland": "w3", "tokyo": "server w4", "sydney": "w5"}, "server"),
        ("{use: star, workers: 1, server: site1}", {"hub": "", "site1": "server w1"}, "server"),
    ],
)  # fmt: skip
def test_sites_and_counts_place_hosts(text: str, hosts: dict[str, str], server: str) -> None:
    network = parse_network(text, NETWORKS).network
    assert {site.name: " ".join(site.hosts) for site in network.sites} == hosts
    assert network.server == server
    assert set(network.workers) == {host for host in network.hosts if host.startswith("w")}


def test_server_of_a_file_moves_to_a_site(tmp_path: Path) -> None:
    (tmp_path / "mine.yaml").write_text(write())
    network = parse_network("{use: mine, server: graz}", tmp_path).network
    assert (network.get_site("s").name, network.server, network.workers) == ("graz", "s", ("w1", "w2", "w3"))


def test_own_worker_count_changes_nothing() -> None:
    assert parse_network("{use: aws4, workers: 8}", NETWORKS) == parse_network("aws4", NETWORKS)


def test_cross_traffic_prefers_a_host_that_does_not_train() -> None:
    keys = "server: s, workers: [w1, w2], traffic: [{between: [graz, lyon], bandwidth: 1 Mbit/s}]"
    (flow,) = parse_network(write(keys)).traffic
    assert (flow.source, flow.target) == ("w3", "s")


SLOW_LAN = SITES.replace("[w2, w3]", "[w2, w3], lan: {bandwidth: 1 Mbit/s}")


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (write(link=f"{LINK}, up: {{bandwidth: 5 Mbit/s}}"), 'use "forward" (from the first site in "between")'),
        ("{preset: ring, workers: 3, link: {bandwidth: 1 Mbit/s, rtt: 1 ms, forward: {}}}", '"up" (towards the'),
        (write(link=f"{LINK}, up: 2 Mbps"), '"forward: {bandwidth: 2 Mbps}"'),
        (write(link=f"{LINK}, queue: 100 packets"), 'for 100 full frames, use "151400 B"'),
        (write(link=f"{LINK}}}, {{{LINK}"), '"backward: {bandwidth: 5 Mbit/s}"'),
        (write("server: lyon", sites=SITES.replace("w1", "t")), "name one of them: s, t"),
        (write("server: lyonn"), 'did you mean "lyon"?'),
        (write("roles: {monitor: graz}"), "name one of them: w2, w3"),
        (write("traffic: [{between: [graz, w1], bandwidth: 1 Mbit/s}]", sites=SLOW_LAN), "name one of them: w2, w3"),
        (write("workers: {rome: 2}"), '"rome" is not a site'),
        (write("events: [{at: 1 s, site: lyon, rtt: 2 ms, delay: 1 ms}]"), 'cannot be combined with "delay"'),
        (write("bandwidth: fast", "between: [lyon, graz], rtt: 1 ms"), "net.yaml:1: bandwidth: "),
        ("{sites: {a: {hosts: [w1]}}, bandwidth: 1 Mbit/s}", 'use "lan: {bandwidth: ...}"'),
    ],
)
def test_message_gives_the_form_that_works(text: str, message: str) -> None:
    (error,) = collect_errors(text)
    assert message in error


def test_site_stands_for_its_workers_in_compute(tmp_path: Path) -> None:
    compute = "{step: 40 ms, slowdown: {w3: 5, graz: 3}, changes: [{at: 1 s, worker: graz, slowdown: 2}]}"
    text = f"network: {write()}\n" + FILE[FILE.index("workload") :].replace("{step: 40 ms}", compute)
    (run,) = expand(load(tmp_path, text))
    assert run.compute.slowdown == (1, 3, 5)
    assert [change.rank for change in run.compute.changes] == [1, 2]


def test_named_network_can_be_swept() -> None:
    document = parse_yaml("{network: aws4, matrix: {network.slowdown: [2]}}", "x.yaml")
    assert [cell.document.value["network"] for cell in expand_matrix(document)] == [{"use": "aws4", "slowdown": 2}]


def test_evaluation_interval_follows_from_the_horizon(tmp_path: Path) -> None:
    horizon = load(tmp_path, FILE.replace("evaluate_every: 2 s, ", "")).horizon.to_horizon()
    assert (horizon.get_interval(0), horizon.get_interval(60)) == pytest.approx((0.04, 60 / 200))
