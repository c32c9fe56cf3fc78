"""Tests for measured and published networks, checked against their source data."""

import csv
import math
from itertools import combinations
from pathlib import Path

import pytest
import topohub
from pydantic import ValidationError

from testbed.network.model import Channel, Network, Tcp
from testbed.network.planner import plan_network
from testbed.network.routes import compute_rtt, find_site_paths, get_bottleneck_rate
from testbed.spec.importers.backbones.topohub import list_topohub_names
from testbed.spec.network.topology import Topology, load_topology, parse_topology
from testbed.spec.parsing.diagnostics import SpecError, to_diagnostics
from testbed.spec.parsing.yaml_loader import parse_yaml
from tests.support.result_factory import list_link_changes

FOLDER = Path(__file__).parents[5] / "topologies"
LAN_RTT = 4 * 50e-6
"""LAN contribution to the RTT in the built-in networks: four host-router hops, in seconds."""


def parse_network(text: str, base_dir: Path = Path()) -> Topology:
    return parse_topology(parse_yaml(text, "net.yaml").value, [FOLDER], base_dir)


def collect_errors(text: str, base_dir: Path = Path()) -> list[str]:
    document = parse_yaml(text, "net.yaml")
    with pytest.raises(ValidationError) as excinfo:
        parse_topology(document.value, [FOLDER], base_dir)
    return [str(message) for message in to_diagnostics(excinfo.value, "net.yaml", document.line)]


def read_rows(name: str) -> list[dict[str, str]]:
    with (FOLDER / name).open(newline="") as file:
        return list(csv.DictReader(file))


def get_host(network: Network, site: str) -> str:
    return next(entry.hosts[-1] for entry in network.sites if entry.name == site)


@pytest.mark.parametrize(
    ("name", "divisor"), [("aws10", 1), ("aws10-hundredth", 100), ("{use: aws10, slowdown: 10}", 10)]
)
def test_aws10_matches_measurements(name: str, divisor: float) -> None:
    network, measured = parse_network(name).network, read_rows("aws10.csv")
    assert len(measured) == len(network.links) == math.comb(10, 2)
    for row in measured:
        a, b = get_host(network, row["a"]), get_host(network, row["b"])
        assert compute_rtt(network, a, b) == pytest.approx(float(row["rtt_ms"]) / 1e3 + LAN_RTT)
        rate = min(float(row["gbit_per_s"]) * 1e9 / divisor, network.get_site(a).lan.rate or math.inf)
        assert get_bottleneck_rate(network, a, b) == get_bottleneck_rate(network, b, a) == pytest.approx(rate)


def test_aws13_has_asymmetric_delays() -> None:
    network = parse_network("{use: aws13, bandwidth: 100 Mbit/s}").network
    table = {row["one_way_ms"]: row for row in read_rows("aws13.csv")}
    assert set(table) == {site.name for site in network.sites}
    for link in network.links:
        assert link.forward == Channel(100e6, pytest.approx(float(table[link.a][link.b]) / 1e3))
        assert link.backward == Channel(100e6, pytest.approx(float(table[link.b][link.a]) / 1e3))
    assert any(link.forward != link.backward for link in network.links)


def test_colocated_workers_share_links() -> None:
    network = parse_network(
        "{use: aws13, bandwidth: 100 Mbit/s, workers: {london: 2, seoul: 1}, server: tokyo}"
    ).network
    assert network.workers == ("w1", "w2", "w3")
    assert [network.get_site(host).name for host in ("w1", "w2", "w3", "server")] == [
        "london", "london", "seoul", "tokyo"
    ]  # fmt: skip
    ports = {e.source: e.bottleneck for e in plan_network(network, Tcp()).expectations if e.target == "server"}
    assert ports == {"w1": "london>tokyo", "w2": "london>tokyo", "w3": "seoul>tokyo"}


def test_assigns_workers_round_robin() -> None:
    network = parse_network("{use: ibm10, bandwidth: 1 Gbit/s, workers: 12}").network
    assert [len([host for host in site.hosts if host != "server"]) for site in network.sites] == [2, 2, *[1] * 8]
    assert network.get_site("server").name == network.get_site("w1").name == "dallas"


def test_use_overrides_any_key() -> None:
    assert len(parse_network("{use: star, workers: 16}").network.workers) == 16
    assert parse_network("{use: ring, link: {bandwidth: 1 Mbit/s, delay: 1 ms}}").network.links[0].forward == Channel(
        1e6, 1e-3
    )


def test_use_overrides_server_in_either_syntax(tmp_path: Path) -> None:
    text = (
        "sites: {a: {hosts: [s, w1]}, b: {hosts: [w2]}}\nlinks: [{between: [a, b], bandwidth: 1 Mbit/s, delay: 1 ms}]\n"
    )
    for server in ("server: s", "roles: {server: s}"):
        (tmp_path / "mine.yaml").write_text(text + server)
        for override in ("server: w2", "roles: {server: w2}"):
            network = parse_network(f"{{use: ./mine.yaml, {override}}}", tmp_path).network
            assert (network.server, network.workers) == ("w2", ("s", "w1"))


def test_topohub_delays_match_fibre_propagation() -> None:
    result = parse_network("{topohub: topozoo/Abilene, bandwidth: 1 Gbit/s}")
    assert len(result.network.links) == 14
    for link in result.network.links:
        distance = great_circle(result.coordinates[link.a], result.coordinates[link.b])
        assert link.forward.delay == pytest.approx(distance / (299_792.458 / 1.47), rel=0.005)
        assert link.forward == link.backward


def great_circle(a: tuple[float, float], b: tuple[float, float]) -> float:
    """Return the great-circle distance in kilometres between two (latitude, longitude) points."""
    (lat, lon), (lat2, lon2) = [tuple(map(math.radians, point)) for point in (a, b)]
    cosine = math.sin(lat) * math.sin(lat2)
    cosine += math.cos(lat) * math.cos(lat2) * math.cos(lon - lon2)
    return 6371 * math.acos(cosine)


@pytest.mark.exhaustive
def test_loads_all_topozoo_and_sndlib_networks() -> None:
    names = [name for name in list_topohub_names() if name.startswith(("topozoo/", "sndlib/"))]
    assert len(names) > 200
    for name in names:
        network, published = parse_topology({"use": name, "bandwidth": "1 Gbit/s"}, []).network, topohub.get(name)
        assert (len(network.sites), len(network.links)) == (len(published["nodes"]), len(published["edges"]))
        # Like explicit networks, these must be connected and have no duplicate links.
        assert len({frozenset((link.a, link.b)) for link in network.links}) == len(network.links)
        assert len(find_site_paths(network)[network.sites[0].name]) == len(network.sites)


def test_builtin_networks_can_be_planned() -> None:
    for path in FOLDER.glob("*.yaml"):
        result = load_topology(path)
        assert result.network.name == path.stem
        if result.has_missing_rates:
            result = parse_network(f"{{use: {path.stem}, bandwidth: 100 Mbit/s}}")
        assert plan_network(result.network, result.tcp).expectations
        assert not result.coordinates or set(result.coordinates) == {site.name for site in result.network.sites}


def test_netmax_racks_has_one_slow_link() -> None:
    result = parse_network("netmax-racks")
    for start in range(0, 3600, 300):
        links = {frozenset((link.a, link.b)): link for link in result.network.links}
        links |= {
            frozenset((c.link.a, c.link.b)): c.link for c in list_link_changes(result, 7, 3600) if c.time <= start
        }
        (slow,) = [link.forward.rate for link in links.values() if link.forward.rate != 1e9]
        assert slow is not None and 1e9 / 100 <= slow <= 1e9 / 2


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (
            "aws13",
            'bandwidth: missing for 78 of the 78 links of "aws13"; use e.g. "{use: aws13, bandwidth: 100 Mbit/s}".',
        ),
        (
            "{topohub: topozoo/Abilene}",
            'bandwidth: missing for 14 of the 14 links of "topozoo-Abilene"; use e.g. "bandwidth: 100 Mbit/s".',
        ),
        ("{use: aws13, bandwidth: 100}", "bandwidth: 100 has no unit"),
        ("{use: aws13, bandwidth: -1 Mbit/s}", 'bandwidth: must not be negative, got "-1 Mbit/s".'),
        ("{use: aws13, rate: 1 Mbit/s}", 'rate: "rate" is not a known key; did you mean "bandwidth"?'),
        ("{use: aws13, preset: star}", 'preset: cannot be combined with "use"; remove one.'),
        (
            "{use: aws10, workers: {lodon: 1}}",
            'workers.lodon: "lodon" is not a site of this network; did you mean',
        ),
        (
            "{use: aws10, workers: {london: two}}",
            "workers.london: expected a worker count such as 8 or counts per site such as {paris: 2, tokyo: 1}, "
            'got "two".',
        ),
        ("{use: aws10, workers: {london: 0}}", "workers: at least one worker is required; use a worker count"),
        (
            "{use: aws10, workers: -1}",
            "workers: expected a worker count such as 8 or counts per site such as {paris: 2, tokyo: 1}, got -1.",
        ),
        ("{use: aws10, server: tokio}", 'server: "tokio" is not a site of this network; did you mean "tokyo"?'),
        ("{use: aws10, slowdown: 0}", "slowdown: must be greater than 0, got 0."),
        (
            "{use: aws10, coordinates: {tokyo: [139, 35]}}",
            "coordinates.tokyo: expected a latitude (-90 to 90) and a longitude (-180 to 180), "
            "e.g. {paris: [48.9, 2.4]}.",
        ),
        ("{use: star, coordinates: {tokyo: [35, 139]}}", 'coordinates.tokyo: "tokyo" is not a site of this network'),
        ("topozoo/Abilen", 'topohub: "topozoo/Abilen" is not a topohub network; did you mean "topozoo/Abilene"?'),
        ("{topohub: Abilene}", 'topohub: "Abilene" is not a topohub network; did you mean "topozoo/Abilene"?'),
        ("{matrix: none.csv}", 'matrix: no such file: "none.csv"; expected a CSV file, relative to '),
        ("{matrix: mine.gml}", 'matrix: "mine.gml" is a graph, not a table; use "graph: mine.gml".'),
        ("./mine.CSV", 'matrix: no such file: "./mine.CSV"; expected a CSV file, relative to '),
        ("./none.yaml", 'no such network file: "./none.yaml"; paths are relative to '),
    ],
)
def test_rejects_invalid_network(text: str, message: str) -> None:
    (result,) = collect_errors(text)
    assert result.startswith(f"net.yaml:1: {message}")


PAIRS = "a,b,rtt_ms,mbit_per_s\nrome,oslo,40,100\nrome,bonn,20,50\noslo,bonn,25,80\n"
SQUARE = "one_way_ms,rome,oslo\nrome,0,20\noslo,21,0\n"
TRIANGLE = "rtt_ms,rome,oslo,bonn\nrome,,40,20\noslo,,,25\nbonn,,,\n"


def test_resolves_matrix_relative_to_file(tmp_path: Path) -> None:
    (tmp_path / "mine.csv").write_text(f"# measured in May\n\n{PAIRS}")
    (tmp_path / "mine.yaml").write_text("matrix: mine.csv\n")
    for text in ("matrix: mine.csv", "./mine.yaml", "{use: ./mine.yaml}"):
        network = parse_network(text, tmp_path).network
        assert [(link.a, link.b, link.forward) for link in network.links] == [
            ("rome", "oslo", Channel(100e6, 0.02)),
            ("rome", "bonn", Channel(50e6, 0.01)),
            ("oslo", "bonn", Channel(80e6, 0.0125)),
        ]
    (result,) = collect_errors("mine", tmp_path)
    assert result.endswith('For the local file, use "./mine.yaml".')
    (tmp_path / "topologies").mkdir()
    (tmp_path / "mine.yaml").rename(tmp_path / "topologies" / "mine.yaml")
    (result,) = collect_errors("mine", tmp_path)
    assert result.endswith('For the local file, use "./topologies/mine.yaml".')


@pytest.mark.parametrize(
    ("text", "old", "new", "message"),
    [
        (PAIRS, "rtt_ms", "ms", '1: ambiguous delay column "ms"; add "columns: {rtt: ms}" if it is the round trip'),
        (PAIRS, "rtt_ms", "hops", '1: no latency column; the columns are "a", "b", "hops", "mbit_per_s". Add "col'),
        (
            PAIRS,
            "bonn,20,50",
            "bonn,20,50,1",
            "3: expected 4 values as in the header on line 1, got 5; name every column and format numbers as 1234.5.",
        ),
        (PAIRS, "20,50", "fast,50", '3: expected a number, got "fast".'),
        (PAIRS, "20,50", "2_0,50", '3: expected a number, got "2_0".'),
        (PAIRS, "oslo,bonn", ",bonn", "4: missing site name; expected two per row."),
        (
            SQUARE,
            ",oslo\n",
            ",\n",
            "2: expected 2 values as in the header on line 1, got 3; name every column and format numbers as 1234.5.",
        ),
        (SQUARE, "rome,oslo", ",oslo", "1: missing site name in the header."),
        (SQUARE, "rome,oslo", "Oslo,oslo", '1: duplicate column "oslo".'),
        (
            SQUARE,
            "one_way_ms",
            "",
            '1: expected "rtt_ms" (round trip) or "one_way_ms" in the first cell, got ""; change it, or add',
        ),
        (
            SQUARE,
            "one_way_ms",
            "from",
            '1: expected "rtt_ms" (round trip) or "one_way_ms" in the first cell, got "from"; change it, or add',
        ),
        (PAIRS, "20,50", "-20,50", '3: must not be negative, got "-20 ms".'),
        (SQUARE, "21,0", "x,0", '3: column "rome": expected a number, got "x".'),
    ],
)
def test_reports_invalid_matrix_line(tmp_path: Path, text: str, old: str, new: str, message: str) -> None:
    (tmp_path / "mine.csv").write_text(text.replace(old, new, 1))
    result = collect_errors("{matrix: mine.csv, bandwidth: 1 Gbit/s}", tmp_path)
    assert f"{tmp_path}/mine.csv:{message}" in [line[: len(f"{tmp_path}/mine.csv:{message}")] for line in result]


def test_nan_is_a_missing_measurement(tmp_path: Path) -> None:
    delays = load_delays(tmp_path, "a,b,rtt_ms\nrome,oslo,NaN\noslo,rome,40\n")
    assert delays == {("rome", "oslo"): 20, ("oslo", "rome"): 20}


def test_rejects_empty_matrix(tmp_path: Path) -> None:
    (tmp_path / "mine.csv").write_text("\n")
    (tmp_path / "mine.yaml").write_text("matrix: mine.csv")
    with pytest.raises(SpecError, match=r"mine\.csv: file is empty; expected a header such as"):
        load_topology(tmp_path / "mine.yaml")


def test_pairs_use_direct_links() -> None:
    network = parse_network("aws10").network
    paths = find_site_paths(network)
    assert all(len(paths[a.name][b.name]) == 2 for a, b in combinations(network.sites, 2))


def load_delays(root: Path, table: str) -> dict[tuple[str, str], float]:
    """Return the one-way delay in milliseconds by (source, target)."""
    (root / "mine.csv").write_text(table)
    network = parse_network("{matrix: mine.csv, bandwidth: 1 Gbit/s}", root).network
    channels = [((link.a, link.b), link.forward) for link in network.links]
    channels += [((link.b, link.a), link.backward) for link in network.links]
    return {ends: pytest.approx(1e3 * channel.delay) for ends, channel in channels}


EXPECTED_DELAYS = {("rome", "oslo"): 20, ("rome", "bonn"): 10, ("oslo", "bonn"): 12.5}
EXPECTED_DELAYS |= {(b, a): delay for (a, b), delay in EXPECTED_DELAYS.items()}


@pytest.mark.parametrize(
    "table",
    [
        PAIRS.replace("a,b,rtt_ms", "From,To,Round-trip time [ms]"),
        PAIRS.replace("a,b,rtt_ms", "b,oslo,OWD (ms)")
        .replace("40,", "20,")
        .replace("20,50", "10,50")
        .replace("25", "12.5"),
        "mbit_per_s,a,ping in s,b\n100,rome,0.04,oslo\n50,rome,0.02,bonn\n80,oslo,0.025,bonn\n9,bonn,7,Bonn\n",
        "date,To,From,RTT (ms),by\nMay 1,rome,oslo,40,us\nMay 2,rome,bonn,20,us\nMay 3,bonn,oslo,25,them\n",
        "RTT (ms),b,a\n40,rome,oslo\n20,rome,bonn\n25,oslo,bonn\n",
        "host,peer,OWD (ms),hops\nrome,oslo,20,7\nrome,bonn,10,7\nbonn,oslo,12.5,7\n",
        TRIANGLE,
        TRIANGLE.replace(",,", ",0,").replace(",,", ",0,"),
        "RTT (ms),rome,oslo,bonn\nbonn,20 ms,25,x\noslo,40000 us,-,25\nROME,0,0.04 s,20\n",
    ],
)
def test_equivalent_table_layouts(tmp_path: Path, table: str) -> None:
    assert load_delays(tmp_path, table) == EXPECTED_DELAYS


def test_preserves_asymmetric_measurements(tmp_path: Path) -> None:
    (tmp_path / "mine.csv").write_text("a,b,rtt_ms,mbit_per_s\nrome,oslo,40,10\noslo,rome,42,20\n")
    (link,) = parse_network("{matrix: mine.csv}", tmp_path).network.links
    assert (link.forward, link.backward) == (Channel(10e6, 0.020), Channel(20e6, 0.021))
    (tmp_path / "mine.csv").write_text("to,host,owd_ms\nrome,oslo,21\noslo,rome,20\n")
    (link,) = parse_network("{matrix: mine.csv, bandwidth: 1 Mbit/s}", tmp_path).network.links
    assert (link.a, link.forward.delay, link.backward.delay) == ("oslo", 0.021, 0.020)


@pytest.mark.parametrize("source", ["use: aws10", "topohub: topozoo/Abilene", "graph: ./pair.gml"])
def test_server_can_be_a_host(tmp_path: Path, source: str) -> None:
    nodes = 'node [ id 0 label "a" ] node [ id 1 label "b" ]'
    (tmp_path / "pair.gml").write_text(f"graph [ {nodes} edge [ source 0 target 1 delay_ms 5 ] ]")
    keys = f"{source}, bandwidth: 1 Gbit/s, workers: 2, lan: {{bandwidth: 5 Mbit/s}}"
    for host in ("w2", "server"):
        network = parse_network(f"{{{keys}, server: {host}}}", tmp_path).network
        assert (network.server, network.workers) == (host, ("w1", "w2"))
        assert network.get_site(host).lan.rate == 5e6
    assert '"w3" is not a host' in collect_errors(f"{{{keys}, server: w3}}", tmp_path)[0]
