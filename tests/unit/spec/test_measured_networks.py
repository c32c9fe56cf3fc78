"""Networks that others have measured or published: against their own numbers, and what is wrong with a file."""

import csv
import math
from itertools import combinations
from pathlib import Path

import pytest
import topohub
from pydantic import ValidationError

from testbed.network.model import Channel, Network, Tcp
from testbed.network.planner import plan
from testbed.network.routes import bottleneck, round_trip, site_paths
from testbed.spec.importers.topohub import hub_names
from testbed.spec.network.topology import Topology, load_topology, topology
from testbed.spec.parsing.diagnostics import SpecError, faults_of
from testbed.spec.parsing.yaml_loader import parse
from tests.support.result_factory import changes

FOLDER = Path(__file__).parents[3] / "topologies"
LAN = 4 * 50e-6
"""seconds that the packaged networks spend on four passages between a host and its router."""


def drawn(text: str, here: Path = Path()) -> Topology:
    return topology(parse(text, "net.yaml").value, [FOLDER], here)


def faults(text: str, here: Path = Path()) -> list[str]:
    document = parse(text, "net.yaml")
    with pytest.raises(ValidationError) as refused:
        topology(document.value, [FOLDER], here)
    return [str(fault) for fault in faults_of(refused.value, "net.yaml", document.line)]


def rows(name: str) -> list[dict[str, str]]:
    with (FOLDER / name).open(newline="") as file:
        return list(csv.DictReader(file))


def first_host(network: Network, site: str) -> str:
    return next(place.hosts[-1] for place in network.sites if place.name == site)


@pytest.mark.parametrize(("name", "divisor"), [("aws10", 1), ("aws10-hundredth", 100), ("{use: aws10, slow: 10}", 10)])
def test_every_pair_of_aws10_gets_what_was_measured(name: str, divisor: float) -> None:
    network, measured = drawn(name).network, rows("aws10.csv")
    assert len(measured) == len(network.links) == math.comb(10, 2)
    for row in measured:
        a, b = first_host(network, row["a"]), first_host(network, row["b"])
        assert round_trip(network, a, b) == pytest.approx(float(row["rtt_ms"]) / 1e3 + LAN)
        rate = min(float(row["gbit_per_s"]) * 1e9 / divisor, network.site_of(a).lan.rate or math.inf)
        assert bottleneck(network, a, b) == bottleneck(network, b, a) == pytest.approx(rate)


def test_each_direction_of_aws13_has_its_own_delay() -> None:
    network = drawn("{use: aws13, rate: 100 Mbit/s}").network
    table = {row["one_way_ms"]: row for row in rows("aws13.csv")}
    assert set(table) == {site.name for site in network.sites}
    for link in network.links:
        assert link.forward == Channel(100e6, pytest.approx(float(table[link.a][link.b]) / 1e3))
        assert link.backward == Channel(100e6, pytest.approx(float(table[link.b][link.a]) / 1e3))
    assert any(link.forward != link.backward for link in network.links)


def test_workers_of_a_site_share_its_links() -> None:
    network = drawn("{use: aws13, rate: 100 Mbit/s, workers: {london: 2, seoul: 1}, server: tokyo}").network
    assert network.workers == ("w1", "w2", "w3")
    assert [network.site_of(host).name for host in ("w1", "w2", "w3", "server")] == [
        "london", "london", "seoul", "tokyo"
    ]  # fmt: skip
    ports = {e.source: e.bottleneck for e in plan(network, Tcp()).expectations if e.target == "server"}
    assert ports == {"w1": "london>tokyo", "w2": "london>tokyo", "w3": "seoul>tokyo"}


def test_a_number_of_workers_is_dealt_out_in_turn() -> None:
    network = drawn("{use: ibm10, rate: 1 Gbit/s, workers: 12}").network
    assert [len([host for host in site.hosts if host != "server"]) for site in network.sites] == [2, 2, *[1] * 8]
    assert network.site_of("server").name == network.site_of("w1").name == "dallas"


def test_any_key_of_a_named_network_can_be_written_anew() -> None:
    assert len(drawn("{use: star, workers: 16}").network.workers) == 16
    assert drawn("{use: ring, link: {rate: 1 Mbit/s, delay: 1 ms}}").network.links[0].forward == Channel(1e6, 1e-3)


def test_a_server_is_moved_however_its_file_names_it(tmp_path: Path) -> None:
    text = "sites: {a: {hosts: [s, w1]}, b: {hosts: [w2]}}\nlinks: [{between: [a, b], rate: 1 Mbit/s, delay: 1 ms}]\n"
    for server in ("server: s", "roles: {server: s}"):
        (tmp_path / "mine.yaml").write_text(text + server)
        for moved in ("server: w2", "roles: {server: w2}"):
            network = drawn(f"{{use: ./mine.yaml, {moved}}}", tmp_path).network
            assert (network.server, network.workers) == ("w2", ("s", "w1"))


def test_the_delays_of_topohub_are_those_of_light_in_fibre_over_the_distance() -> None:
    found = drawn("{topohub: topozoo/Abilene, rate: 1 Gbit/s}")
    assert len(found.network.links) == 14
    for link in found.network.links:
        straight = great_circle(found.places[link.a], found.places[link.b])
        assert link.forward.delay == pytest.approx(straight / (299_792.458 / 1.47), rel=0.005)
        assert link.forward == link.backward


def great_circle(a: tuple[float, float], b: tuple[float, float]) -> float:
    """Kilometres between two places given by latitude and longitude."""
    (north, east), (other_north, other_east) = [tuple(map(math.radians, place)) for place in (a, b)]
    cosine = math.sin(north) * math.sin(other_north)
    cosine += math.cos(north) * math.cos(other_north) * math.cos(east - other_east)
    return 6371 * math.acos(cosine)


def test_every_network_of_the_topology_zoo_and_sndlib_can_be_used() -> None:
    names = [name for name in hub_names() if name.startswith(("topozoo/", "sndlib/"))]
    assert len(names) > 200
    for name in names:
        network, published = topology({"use": name, "rate": "1 Gbit/s"}, []).network, topohub.get(name)
        assert (len(network.sites), len(network.links)) == (len(published["nodes"]), len(published["edges"]))
        # what a file may write out itself: names that are allowed, no pair twice, all connected
        assert len({frozenset((link.a, link.b)) for link in network.links}) == len(network.links)
        assert len(site_paths(network)[network.sites[0].name]) == len(network.sites)


def test_the_networks_that_come_with_the_project_can_be_built() -> None:
    for path in FOLDER.glob("*.yaml"):
        found = load_topology(path)
        assert found.network.name == path.stem
        if found.lacks_rates:
            found = drawn(f"{{use: {path.stem}, rate: 100 Mbit/s}}")
        assert plan(found.network, found.tcp).expectations
        assert not found.places or set(found.places) == {site.name for site in found.network.sites}


def test_in_netmax_racks_one_link_at_a_time_is_slow() -> None:
    found = drawn("netmax-racks")
    for start in range(0, 3600, 300):
        now = {frozenset((link.a, link.b)): link for link in found.network.links}
        now |= {frozenset((c.link.a, c.link.b)): c.link for c in changes(found, 7, 3600) if c.time <= start}
        (slow,) = [link.forward.rate for link in now.values() if link.forward.rate != 1e9]
        assert slow is not None and 1e9 / 100 <= slow <= 1e9 / 2


@pytest.mark.parametrize(
    ("text", "fault"),
    [
        ("aws13", 'rate: is missing: only the delays of "aws13" are known; write "{use: aws13, rate: 100 Mbit/s}".'),
        ("{topohub: topozoo/Abilene}", 'rate: is missing: only the delays of "topozoo-Abilene" are known'),
        ("{use: aws13, rate: 100}", "rate: 100 has no unit"),
        ("{use: aws13, rate: -1 Mbit/s}", 'rate: "-1 Mbit/s" is negative'),
        ("{use: aws13, rat: 1 Mbit/s}", 'rat: "rat" is not a known key; did you mean "rate"?'),
        ("{use: aws13, preset: star}", 'preset: cannot be combined with "use"; keep one of the two.'),
        (
            "{use: aws10, workers: {lodon: 1}}",
            'workers.lodon: "lodon" is not a site of this network; did you mean',
        ),
        ("{use: aws10, workers: {london: two}}", 'workers.london: "two" is not a number of workers; write a total'),
        ("{use: aws10, workers: {london: 0}}", "workers: there are no workers; write a total"),
        ("{use: aws10, workers: -1}", "workers: -1 is not a number of workers"),
        ("{use: aws10, server: tokio}", 'server: "tokio" is not a site of this network; did you mean "tokyo"?'),
        ("{use: aws10, slow: 0}", "slow: 0 must be more than 0."),
        ("{use: aws10, places: {tokyo: [139, 35]}}", "places.tokyo: is not a latitude"),
        ("{use: star, places: {tokyo: [35, 139]}}", 'places.tokyo: "tokyo" is not a site of this network'),
        ("topozoo/Abilen", 'topohub: "topozoo/Abilen" is not a topohub network; did you mean "topozoo/Abilene"?'),
        ("{topohub: Abilene}", 'topohub: "Abilene" is not a topohub network; did you mean "topozoo/Abilene"?'),
        ("{matrix: none.csv}", 'matrix: "none.csv" is not a file; write the path of a CSV file relative to '),
        ("{matrix: mine.gml}", 'matrix: "mine.gml" is a graph, not a table; write "graph: mine.gml".'),
        ("./mine.CSV", '"./mine.CSV" is a table of delays; write it like "{matrix: mine.CSV}".'),
        ("./none.yaml", '"./none.yaml" does not exist; write the path of a network file relative to '),
    ],
)
def test_what_is_said_of_a_network_that_cannot_be(text: str, fault: str) -> None:
    (found,) = faults(text)
    assert found.startswith(f"net.yaml:1: {fault}")


PAIRS = "a,b,rtt_ms,mbit_per_s\nrome,oslo,40,100\nrome,bonn,20,50\noslo,bonn,25,80\n"
SQUARE = "one_way_ms,rome,oslo\nrome,0,20\noslo,21,0\n"
TRIANGLE = "rtt_ms,rome,oslo,bonn\nrome,,40,20\noslo,,,25\nbonn,,,\n"


def test_a_matrix_lies_beside_the_file_that_names_it(tmp_path: Path) -> None:
    (tmp_path / "mine.csv").write_text(f"# measured in May\n\n{PAIRS}")
    (tmp_path / "mine.yaml").write_text("matrix: mine.csv\n")
    for text in ("matrix: mine.csv", "./mine.yaml", "{use: ./mine.yaml}"):
        network = drawn(text, tmp_path).network
        assert [(link.a, link.b, link.forward) for link in network.links] == [
            ("rome", "oslo", Channel(100e6, 0.02)),
            ("rome", "bonn", Channel(50e6, 0.01)),
            ("oslo", "bonn", Channel(80e6, 0.0125)),
        ]
    (found,) = faults("mine", tmp_path)
    assert found.endswith('For the file in this folder, write "./mine.yaml".')


@pytest.mark.parametrize(
    ("text", "old", "new", "fault"),
    [
        (PAIRS, "rtt_ms", "ms", '1: "ms" does not say whether it is a round trip; write "rtt_ms" (round trip) or'),
        (PAIRS, "mbit_per_s", "loss (%)", '1: "loss (%)" is not supported in a table; remove the column.'),
        (PAIRS, "a,b,rtt_ms", "x,a,rtt_ms,peer", '1: "x,a,rtt_ms,peer,mbit_per_s" is not a valid header; write'),
        (
            PAIRS,
            "rtt_ms",
            "hops",
            '1: "a,b,hops,mbit_per_s" is not a valid header; write "a,b,rtt_ms,gbit_per_s" for rows of',
        ),
        (PAIRS, "bonn,20,50", "bonn,20", "3: a cell that needs a number is empty"),
        (PAIRS, "bonn,20,50", "bonn,20,50,1", "3: has 5 values for the 4 columns of the header on line 1"),
        (PAIRS, "20,50", "fast,50", '3: "fast" is not a number.'),
        (PAIRS, "20,50", "2_0,50", '3: "2_0" is not a number.'),
        (PAIRS, "oslo,bonn", ",bonn", "4: names only one site; write two."),
        (SQUARE, ",oslo\n", ",\n", "2: has 3 values for the 2 columns of the header on line 1"),
        (SQUARE, "rome,oslo", ",oslo", "1: has a column without a site; name it."),
        (SQUARE, "rome,oslo", "Oslo,oslo", '1: names "oslo" twice; keep one.'),
        (
            SQUARE,
            "one_way_ms",
            "",
            '1: has an empty first cell, which must say what the numbers are; write "rtt_ms" (',
        ),
        (
            SQUARE,
            "one_way_ms",
            "from",
            '1: begins with "from", which must say what the numbers are; write "rtt_ms" (',
        ),
        (PAIRS, "20,50", "-20,50", '3: "-20 ms" is negative.'),
        (PAIRS, "20,50", "20,0", '3: "0 Mbit/s" is not a usable rate; it must be more than 0.'),
        (PAIRS, "oslo,bonn", "rome,bonn", '4: "rome" and "bonn" are already on line 3; keep one.'),
        (PAIRS, "oslo,bonn", "oslo,OSLO", '4: is the last line, and no row joins "oslo" and "bonn"; add one.'),
        (PAIRS, "oslo,bonn,25,80\n", "", '3: is the last line, and no row joins "oslo" and "bonn"; add one.'),
        (
            PAIRS,
            "oslo,bonn,25,80",
            "oslo,bonn,25,80\noslo,rome,0,9",
            '5: "oslo" to "rome" and back takes no time, but "rome" to "oslo" does; correct one of them.',
        ),
        (
            SQUARE,
            "oslo,21",
            "bonn,21",
            '3: begins with "bonn", which is not a column of the header; write one row for each',
        ),
        (SQUARE, "oslo,21", "rome,21", '3: begins with "rome", which is already on line 2; write one row for each'),
        (SQUARE, "21,0", "x,0", '3: to "rome": "x" is not a number.'),
        (SQUARE, "oslo,21,0\n", "", '2: is the last line, and "oslo" has no row; add one.'),
        (TRIANGLE, "bonn,,,", "bonn,5,,", '3: to "rome": the cell is empty; write the delay.'),
    ],
)
def test_a_broken_line_of_a_matrix_is_named(tmp_path: Path, text: str, old: str, new: str, fault: str) -> None:
    (tmp_path / "mine.csv").write_text(text.replace(old, new, 1))
    found = faults("{matrix: mine.csv, rate: 1 Gbit/s}", tmp_path)
    assert f"{tmp_path}/mine.csv:{fault}" in [line[: len(f"{tmp_path}/mine.csv:{fault}")] for line in found]


def test_a_missing_number_is_no_delay_of_nought(tmp_path: Path) -> None:
    (tmp_path / "mine.csv").write_text("a,b,rtt_ms\nrome,oslo,NaN\noslo,rome,40\n")
    assert faults("{matrix: mine.csv, rate: 1 Gbit/s}", tmp_path) == [f'{tmp_path}/mine.csv:2: "NaN" is not a number.']


def test_a_matrix_without_rows(tmp_path: Path) -> None:
    (tmp_path / "mine.csv").write_text("\n")
    (tmp_path / "mine.yaml").write_text("matrix: mine.csv")
    with pytest.raises(SpecError, match=r"mine\.csv: has no rows; start with a header like"):
        load_topology(tmp_path / "mine.yaml")


def test_pairs_of_a_matrix_use_their_own_link() -> None:
    network = drawn("aws10").network
    paths = site_paths(network)
    assert all(len(paths[a.name][b.name]) == 2 for a, b in combinations(network.sites, 2))


def delays(folder: Path, table: str) -> dict[tuple[str, str], float]:
    """By the sites from and to: milliseconds, one way."""
    (folder / "mine.csv").write_text(table)
    network = drawn("{matrix: mine.csv, rate: 1 Gbit/s}", folder).network
    both = [((link.a, link.b), link.forward) for link in network.links]
    both += [((link.b, link.a), link.backward) for link in network.links]
    return {ends: pytest.approx(1e3 * channel.delay) for ends, channel in both}


TRIANGLES = {("rome", "oslo"): 20, ("rome", "bonn"): 10, ("oslo", "bonn"): 12.5}
TRIANGLES |= {(b, a): delay for (a, b), delay in TRIANGLES.items()}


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
def test_one_matrix_in_many_forms(tmp_path: Path, table: str) -> None:
    assert delays(tmp_path, table) == TRIANGLES


def test_each_direction_of_a_pair_is_as_it_was_measured(tmp_path: Path) -> None:
    (tmp_path / "mine.csv").write_text("a,b,rtt_ms,mbit_per_s\nrome,oslo,40,10\noslo,rome,42,20\n")
    (link,) = drawn("{matrix: mine.csv}", tmp_path).network.links
    assert (link.forward, link.backward) == (Channel(10e6, 0.020), Channel(20e6, 0.021))
    (tmp_path / "mine.csv").write_text("to,host,owd_ms\nrome,oslo,21\noslo,rome,20\n")
    (link,) = drawn("{matrix: mine.csv, rate: 1 Mbit/s}", tmp_path).network.links
    assert (link.a, link.forward.delay, link.backward.delay) == ("oslo", 0.021, 0.020)
