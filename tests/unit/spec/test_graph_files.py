"""Networks in GML and GraphML, written here as the Internet Topology Zoo writes them."""

import math
from pathlib import Path

import networkx as nx
import pytest

from testbed.network.model import Channel
from testbed.spec.network.topology import Topology, load_topology
from testbed.spec.parsing.diagnostics import SpecError

PLACES = {"Wien": (48.2, 16.4), "Graz": (47.1, 15.4), "Linz": (48.3, 14.3)}
NODE = '  node [\n    id {}\n    label "{}"\n    Longitude {}\n    Internal 1\n    Latitude {}\n  ]\n'
NODES = "".join(NODE.format(id, name, east, north) for id, (name, (north, east)) in enumerate(PLACES.items()))
FAST = '    LinkLabel "1G Ethernet"\n    LinkSpeedRaw 1000000000.0\n'
SLOW = '    LinkLabel "155 Mbps"\n'


def edge(a: int, b: int, more: str = "") -> str:
    return f"  edge [\n    source {a}\n    target {b}\n{more}  ]\n"


def read(folder: Path, body: str, head: str = "") -> Topology:
    (folder / "Austria.gml").write_text(f'graph [\n{head}  label "Austria"\n{body}]\n', encoding="utf-8")
    return load_topology(folder / "Austria.gml")


def one_way(a: str, b: str) -> float:
    """Seconds in fibre of refraction 1.47 over the great circle, by the law of cosines."""
    (north, east), (other_north, other_east) = [tuple(map(math.radians, PLACES[name])) for name in (a, b)]
    cosine = math.sin(north) * math.sin(other_north)
    cosine += math.cos(north) * math.cos(other_north) * math.cos(east - other_east)
    return 6371 * math.acos(cosine) / (299_792.458 / 1.47)


def links(found: Topology) -> dict[tuple[str, str], tuple[float | None, float | None]]:
    """The rates there and back, by the sites."""
    return {(link.a, link.b): (link.forward.rate, link.backward.rate) for link in found.network.links}


def test_a_rate_in_one_direction_is_not_enough(tmp_path: Path) -> None:
    found = read(
        tmp_path, NODES + edge(0, 1, FAST) + edge(1, 0) + edge(0, 2, SLOW) + edge(2, 0, SLOW), "  directed 1\n"
    )
    assert links(found)["Wien", "Graz"] == (1e9, None)
    assert found.without_rate == 1


def test_delays_follow_from_places(tmp_path: Path) -> None:
    found = read(tmp_path, NODES + edge(0, 1, FAST) + edge(0, 2, SLOW))
    wien_graz, wien_linz = found.network.links
    assert (wien_graz.a, wien_graz.b) == ("Wien", "Graz")
    assert wien_graz.forward == Channel(1e9, pytest.approx(one_way("Wien", "Graz"), rel=0.005))
    assert wien_linz.backward == Channel(155e6, pytest.approx(one_way("Wien", "Linz"), rel=0.005))
    assert (found.network.name, found.places) == ("Austria", PLACES)


def test_graphml_says_the_same(tmp_path: Path) -> None:
    text = f"graph [\n  multigraph 1\n{NODES}{edge(0, 1, FAST)}{edge(0, 1, FAST)}{edge(0, 2, SLOW)}]"
    nx.write_graphml(nx.parse_gml(text, label="id"), tmp_path / "Austria.graphml")
    found = load_topology(tmp_path / "Austria.graphml")
    assert (found.network, found.places) == ((other := read(tmp_path, text[8:-1])).network, other.places)
    assert links(found) == {("Wien", "Graz"): (2e9, 2e9), ("Wien", "Linz"): (155e6, 155e6)}


def test_parallel_links_carry_their_sum(tmp_path: Path) -> None:
    body = NODES + edge(0, 1, FAST) + edge(1, 0, SLOW) + edge(0, 2, FAST) + edge(2, 2, FAST)
    assert links(read(tmp_path, body)) == {("Wien", "Graz"): (1.155e9, 1.155e9), ("Wien", "Linz"): (1e9, 1e9)}
    directed = read(tmp_path, body, "  directed 1\n")
    assert links(directed) == {("Wien", "Graz"): (1e9, 155e6), ("Wien", "Linz"): (1e9, 1e9)}


def test_a_hyperedge_joins_each_two_of_its_sites(tmp_path: Path) -> None:
    meeting = '  node [\n    id 7\n    label "None"\n    hyperedge 1\n    Internal 1\n  ]\n'
    found = read(tmp_path, NODES + meeting + edge(0, 7, FAST) + edge(1, 7, SLOW) + edge(7, 2, FAST))
    assert links(found) == {
        ("Wien", "Graz"): (155e6, 155e6), ("Wien", "Linz"): (1e9, 1e9), ("Graz", "Linz"): (155e6, 155e6)
    }  # fmt: skip


def test_other_networks_without_a_place_are_left_out_and_named(tmp_path: Path) -> None:
    others = '  node [ id 7 label "GEANT" Internal 0 ]\n  node [ id 8 label "Eisenstadt" ]\n'
    joined = edge(0, 1) + edge(1, 2, FAST) + edge(0, 7) + edge(2, 7) + edge(0, 8)
    found = read(tmp_path, NODES + others + joined)
    assert links(found) == {("Wien", "Graz"): (None, None), ("Graz", "Linz"): (1e9, 1e9)}
    told = 'Austria.gml without "GEANT" (node 7), "Eisenstadt" (node 8), whose coordinates it does not give'
    assert found.source == told


def test_sites_that_are_called_alike_have_numbers(tmp_path: Path) -> None:
    body = NODES.replace("Graz", "Wien").replace("Linz", "None") + edge(0, 1) + edge(1, 2)
    assert [site.name for site in read(tmp_path, body).network.sites] == ["Wien 1", "Wien 2", "site2"]


@pytest.mark.parametrize(
    ("body", "fault"),
    [
        (NODES + edge(0, 1), r'no path leads from "Wien" to "Linz" \(node 2\); add a link, or remove the node\.'),
        (
            NODES.replace("    Latitude 47.1\n", "") + edge(0, 1) + edge(1, 2),
            r'has no longitude and latitude for "Graz" \(node 1\), so the delays',
        ),
        ('  node [ id 0 label "a" ]\n', "gives the longitude and latitude of no nodes, and a network needs two"),
        (NODES + edge(0, 9), "is not GML that networkx can read: edge #0 has undefined target 9"),
    ],
)
def test_what_is_missing_in_a_graph(tmp_path: Path, body: str, fault: str) -> None:
    with pytest.raises(SpecError, match=rf"Austria\.gml: {fault}"):
        read(tmp_path, body)
