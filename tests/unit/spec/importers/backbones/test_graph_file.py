"""Tests for the GML and GraphML importer, using the Internet Topology Zoo's conventions."""

import math
from pathlib import Path

import networkx as nx
import pytest

from testbed.network.model import Channel
from testbed.spec.network.topology import Topology, load_topology
from testbed.spec.parsing.diagnostics import SpecError

COORDINATES = {"Wien": (48.2, 16.4), "Graz": (47.1, 15.4), "Linz": (48.3, 14.3)}
NODE = '  node [\n    id {}\n    label "{}"\n    Longitude {}\n    Internal 1\n    Latitude {}\n  ]\n'
NODES = "".join(NODE.format(id, name, lon, lat) for id, (name, (lat, lon)) in enumerate(COORDINATES.items()))
FAST = '    LinkLabel "1G Ethernet"\n    LinkSpeedRaw 1000000000.0\n'
SLOW = '    LinkLabel "155 Mbps"\n'


def edge(a: int, b: int, extra: str = "") -> str:
    return f"  edge [\n    source {a}\n    target {b}\n{extra}  ]\n"


def read(root: Path, body: str, header: str = "") -> Topology:
    (root / "Austria.gml").write_text(f'graph [\n{header}  label "Austria"\n{body}]\n', encoding="utf-8")
    return load_topology(root / "Austria.gml")


def compute_delay(a: str, b: str) -> float:
    """Return the great-circle delay in seconds (spherical law of cosines, refractive index 1.47)."""
    (lat, lon), (lat2, lon2) = [tuple(map(math.radians, COORDINATES[name])) for name in (a, b)]
    cosine = math.sin(lat) * math.sin(lat2)
    cosine += math.cos(lat) * math.cos(lat2) * math.cos(lon - lon2)
    return 6371 * math.acos(cosine) / (299_792.458 / 1.47)


def get_rates(result: Topology) -> dict[tuple[str, str], tuple[float | None, float | None]]:
    """Return the forward and backward bandwidth of each link."""
    return {(link.a, link.b): (link.forward.rate, link.backward.rate) for link in result.network.links}


def test_counts_link_with_one_missing_rate(tmp_path: Path) -> None:
    result = read(
        tmp_path, NODES + edge(0, 1, FAST) + edge(1, 0) + edge(0, 2, SLOW) + edge(2, 0, SLOW), "  directed 1\n"
    )
    assert get_rates(result)["Wien", "Graz"] == (1e9, None)
    assert result.num_missing_rates == 1


def test_derives_delays_from_coordinates(tmp_path: Path) -> None:
    result = read(tmp_path, NODES + edge(0, 1, FAST) + edge(0, 2, SLOW))
    wien_graz, wien_linz = result.network.links
    assert (wien_graz.a, wien_graz.b) == ("Wien", "Graz")
    assert wien_graz.forward == Channel(1e9, pytest.approx(compute_delay("Wien", "Graz"), rel=0.005))
    assert wien_linz.backward == Channel(155e6, pytest.approx(compute_delay("Wien", "Linz"), rel=0.005))
    assert (result.network.name, result.coordinates) == ("Austria", COORDINATES)


def test_graphml_matches_gml(tmp_path: Path) -> None:
    text = f"graph [\n  multigraph 1\n{NODES}{edge(0, 1, FAST)}{edge(0, 1, FAST)}{edge(0, 2, SLOW)}]"
    nx.write_graphml(nx.parse_gml(text, label="id"), tmp_path / "Austria.graphml")
    result = load_topology(tmp_path / "Austria.graphml")
    assert (result.network, result.coordinates) == ((other := read(tmp_path, text[8:-1])).network, other.coordinates)
    assert get_rates(result) == {("Wien", "Graz"): (2e9, 2e9), ("Wien", "Linz"): (155e6, 155e6)}


def test_sums_parallel_links(tmp_path: Path) -> None:
    body = NODES + edge(0, 1, FAST) + edge(1, 0, SLOW) + edge(0, 2, FAST) + edge(2, 2, FAST)
    assert get_rates(read(tmp_path, body)) == {("Wien", "Graz"): (1.155e9, 1.155e9), ("Wien", "Linz"): (1e9, 1e9)}
    directed = read(tmp_path, body, "  directed 1\n")
    assert get_rates(directed) == {("Wien", "Graz"): (1e9, 155e6), ("Wien", "Linz"): (1e9, 1e9)}


def test_expands_hyperedge(tmp_path: Path) -> None:
    hyperedge = '  node [\n    id 7\n    label "None"\n    hyperedge 1\n    Internal 1\n  ]\n'
    result = read(tmp_path, NODES + hyperedge + edge(0, 7, FAST) + edge(1, 7, SLOW) + edge(7, 2, FAST))
    assert get_rates(result) == {
        ("Wien", "Graz"): (155e6, 155e6), ("Wien", "Linz"): (1e9, 1e9), ("Graz", "Linz"): (155e6, 155e6)
    }  # fmt: skip


def test_drops_and_reports_nodes_without_coordinates(tmp_path: Path) -> None:
    external = '  node [ id 7 label "GEANT" Internal 0 ]\n  node [ id 8 label "Eisenstadt" ]\n'
    edges = edge(0, 1) + edge(1, 2, FAST) + edge(0, 7) + edge(2, 7) + edge(0, 8)
    result = read(tmp_path, NODES + external + edges)
    assert get_rates(result) == {("Wien", "Graz"): (None, None), ("Graz", "Linz"): (1e9, 1e9)}
    expected = 'Austria.gml: skipped nodes with no coordinates: "GEANT" (node 7), "Eisenstadt" (node 8)'
    assert result.source == expected


def test_numbers_duplicate_names(tmp_path: Path) -> None:
    body = NODES.replace("Graz", "Wien").replace("Linz", "None") + edge(0, 1) + edge(1, 2)
    assert [site.name for site in read(tmp_path, body).network.sites] == ["Wien 1", "Wien 2", "site2"]


@pytest.mark.parametrize(
    ("body", "message"),
    [
        (NODES + edge(0, 1), r'no path from "Wien" to "Linz" \(node 2\); add a link or remove the node\.'),
        (
            NODES.replace("    Latitude 47.1\n", "") + edge(0, 1) + edge(1, 2),
            r'cannot compute link delays: no coordinates for "Graz" \(node 1\)',
        ),
        ('  node [ id 0 label "a" ]\n', "expected at least two nodes with an edge, got 1 node"),
        (NODES + edge(0, 9), "invalid GML: edge #0 has undefined target 9"),
    ],
)
def test_rejects_invalid_graph(tmp_path: Path, body: str, message: str) -> None:
    with pytest.raises(SpecError, match=rf"Austria\.gml: {message}"):
        read(tmp_path, body)


KEY = '<graphml><key id="d" for="edge" attr.name="delay" attr.type="{}"/><graph>{}</graph></graphml>'


@pytest.mark.parametrize(
    ("name", "text", "message"),
    [
        ("a.gml", 'graph [\nnode [ id 0 label "Graz ]\n\n]', ":2: invalid GML: unclosed quotation mark; close it"),
        ("a.gml", "graph [\nnode [ id 0 ]\nnode [ id ; ]\n]", ":3: invalid GML: cannot tokenize"),
        ("a.gml", "graph [ node 1 ]", ": invalid GML: unexpected structure"),
        ("a.gml", "graph " + "[ a " * 5000, ": invalid GML: unexpected structure"),
        ("a.gml", "digraph net {\n a -> b\n}", ": Graphviz's DOT format is not supported; convert it"),
        ("a.graphml", '<?xml version="1.0" encoding="Latin"?>\n<graphml>\n<graph>', ":3: invalid GraphML: no element"),
        ("a.graphml", '<?xml version="1.0" encoding="DOS"?><graphml/>', ":1: invalid GraphML: unknown encoding: DOS;"),
        ("a.graphml", "<graphml/>", ": invalid GraphML: no <graph> element"),
        ("a.graphml", KEY.format("real", ""), ': invalid GraphML: unexpected value "real"'),
        ("a.xml", '<network xmlns="http://sndlib.zib.de/network"/>', ": SNDlib's XML format is not supported"),
        ("a.xml", "<topology/>", ": expected GraphML, got XML with the root element <topology>"),
    ],
    ids=range(11),
)
def test_malformed_file_gives_one_message(tmp_path: Path, name: str, text: str, message: str) -> None:
    (tmp_path / name).write_text(text)
    with pytest.raises(SpecError) as excinfo:
        load_topology(tmp_path / name)
    (line,) = str(excinfo.value).splitlines()
    assert name + message in line
