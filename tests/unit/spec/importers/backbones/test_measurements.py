"""Tests for matrices and graphs with gaps, repetitions, statistics and their own units."""

from pathlib import Path

import pytest

from testbed.engines.sim.paths import PathTable
from testbed.network.model import Channel
from testbed.network.planner import plan_network
from testbed.network.routes import compute_site_rtt, get_bottleneck_rate
from testbed.network.scaling import scale_network
from testbed.spec.network.topology import Topology
from tests.support.measurement_files import follow_hint, get_error, get_notes, import_file

GAPS = """\
rtt_ms,North,South,East,Coast,Desert
North,,120,60,,0
South,122,,150,n/a,0
East,60,148,,45,0
Coast,,,45,,
Island,90,200,110,70,0
"""


def get_rtt(topology: Topology, a: str, b: str):
    """Return the RTT between two sites in milliseconds."""
    return pytest.approx(1e3 * compute_site_rtt(topology.network, a, b))


def test_gaps_do_not_concern_measured_pairs(tmp_path: Path) -> None:
    result = import_file(tmp_path, "matrix", GAPS, "workers: {North: 1, South: 1, East: 1}")
    assert [get_rtt(result, *pair) for pair in (("North", "South"), ("North", "East"), ("South", "East"))] == [
        121,
        60,
        149,
    ]
    assert 'omitted sites without hosts or measurements: "Coast", "Desert", "Island"' in get_notes(result)


def test_unmeasured_pair_is_routed_through_other_sites(tmp_path: Path) -> None:
    result = import_file(tmp_path, "matrix", GAPS, "workers: {North: 1, Coast: 1}")
    assert get_rtt(result, "North", "Coast") == 60 + 45
    assert "routed 1 pair through other sites: North to Coast" in get_notes(result)


def test_zero_is_not_a_measurement(tmp_path: Path) -> None:
    assert len(import_file(tmp_path, "matrix", GAPS).network.workers) == 5
    error = get_error(tmp_path, "matrix", GAPS, "workers: {North: 1, Desert: 1}")
    assert 'no measurements connect "North" and "Desert"' in error
    assert "no pair of sites has a latency" in get_error(tmp_path, "matrix", "a,b,rtt_ms\nrome,oslo,0\n")


@pytest.mark.parametrize(
    "text",
    [
        "src_site,src_plan,dst_plan,dst_site,min_rtt_ms,avg_rtt_ms,max_rtt_ms,mdev_rtt_ms\nrome,x,x,oslo,38,40,55,1\n",
        "source,destination,timestamp,min,avg,max,mdev\nrome,oslo,2020-07-19 00:00:00,38,40,55,1\n",
        "from,to,RTT (min),RTT (median),RTT (p99)\nrome,oslo,38,40,55\n",
        "from,to,rtt min/avg/max/mdev\nrome,oslo,38/40/55/1 ms\n",
        "from,to,timestamp,rtt_ms\nrome,oslo,10:00,38\nrome,oslo,11:00,900\nrome,oslo,12:00,40\nrome,oslo,13:00,-1\n",
        "Our report,,\n,,\nFrom,To,RTT\n,,us\nrome,oslo,40000\nMeasured in May,,\n",
        "Round-trip time (ms)\n,rome,oslo\nrome,,40\noslo,40,\n",
        "# May\n\n| RTT (ms) | rome | oslo |\n|---|:-:|--:|\n| **rome** | | 40 |\n| **oslo** | 40 | |\n\nBy us, 2025\n",
        "from|to|rtt_ms\nrome|oslo|40\n",
        '[{"src": "rome", "dst": "oslo", "rtt": {"min_ms": 38, "mean_ms": 40}}]',
        '{"rtt_ms": {"rome": {"oslo": 40}, "oslo": {"rome": 40}}}',
        '{"rome": {"oslo": {"rtt": 40}}, "oslo": {"rome": {"rtt": 40}}}',
    ],
)
def test_equivalent_layouts(tmp_path: Path, text: str) -> None:
    assert get_rtt(import_file(tmp_path, "matrix", text), "rome", "oslo") == 40


def test_totals_are_not_sites(tmp_path: Path) -> None:
    result = import_file(tmp_path, "matrix", "rtt_ms,rome,oslo,Mean\nrome,0,40,20\noslo,40,0,20\nTotal,40,40,40\n")
    assert [site.name for site in result.network.sites] == ["rome", "oslo"]


def test_repeated_rows_are_reported(tmp_path: Path) -> None:
    result = import_file(tmp_path, "matrix", "a,b,rtt_ms\n" + "rome,oslo,40\n" * 1500)
    assert "combined 1,500 rows for 1 repeated pair by their median" in get_notes(result)


@pytest.mark.parametrize(
    ("text", "answers"),
    [
        ("a,b,latency\nrome,oslo,40\n", ()),
        ("a,b,rtt,bandwidth\nrome,oslo,0.04,100\n", ("s", "Mbit/s")),
        ("a,b,rtt_v4_ms,rtt_v6_ms\nrome,oslo,40,50\n", ("rtt_v4_ms",)),
        ("here,there,cable,rtt_ms\nrome,oslo,x,40\n", ("here", "there")),
        ("a,b,gbps\nrome,oslo,1\n", ("20 ms",)),
        ("a,b,echo,hops\nrome,oslo,40,7\n", ("echo",)),
        ("rome,oslo,40\n", ("3",)),
        (",rome,oslo\nrome,0,40000\noslo,40000,0\n", ("us",)),
        ("0 40\n40 0\n", ("ms",)),
    ],
)
def test_following_the_hint_loads_the_matrix(tmp_path: Path, text: str, answers: tuple[str, ...]) -> None:
    sites = ("rome", "oslo") if "rome" in text else ("site1", "site2")
    assert get_rtt(follow_hint(tmp_path, "matrix", text, *answers), *sites) == 40


def test_rates_per_direction_loss_and_default_bandwidth(tmp_path: Path) -> None:
    text = "a,b,owd_ms,up_mbps,down_mbps,loss (%)\nrome,oslo,20,5,50,1\nrome,bonn,10,,,0\n"
    first, second = import_file(tmp_path, "matrix", text, "default_bandwidth: 7 Mbit/s").network.links
    assert (first.forward, first.backward) == (Channel(5e6, 0.02, loss=0.01), Channel(50e6, 0.02, loss=0.01))
    assert second.forward == second.backward == Channel(7e6, 0.01)


def make_graph(edge: str, extra: str = "", node: str = "") -> str:
    nodes = f'node [ id 0 label "a" {node} ] node [ id 1 label "b" {node} ]'
    return f"graph [ {extra} {nodes} edge [ source 0 target 1 {edge} ] ]"


@pytest.mark.parametrize(
    ("text", "channel"),
    [
        (make_graph("LinkDelay 25", node="Latitude 60 Longitude 10"), Channel(None, 0.025)),
        (make_graph('rtt "50 ms" bandwidth "1 Gbps" loss "2%"'), Channel(1e9, 0.025, loss=0.02)),
        (
            make_graph("distance 4000.0 capacity 50000000.0"),
            Channel(50e6, pytest.approx(4000e3 * 1.47 / 3e8, rel=1e-3)),
        ),
        (make_graph("delay 250 capacity 10", 'delay_unit "us" capacity_unit "Gbps"'), Channel(10e9, 250e-6)),
        (make_graph("latency_s 0.025 bw_mbps 10"), Channel(10e6, 0.025)),
    ],
)
def test_graph_attributes(tmp_path: Path, text: str, channel: Channel) -> None:
    (link,) = import_file(tmp_path, "graph", text).network.links
    assert link.forward == link.backward == channel


def test_graph_attribute_may_be_named_by_a_number(tmp_path: Path) -> None:
    text = """<graphml><key id="7" for="edge"/><graph edgedefault="undirected"><node id="rome"/><node id="oslo"/>
        <edge source="rome" target="oslo"><data key="7">20</data></edge></graph></graphml>"""
    result = import_file(tmp_path, "graph", text, "columns: {delay: 7}", name="net.graphml")
    assert get_rtt(result, "rome", "oslo") == 40


def test_graph_hints(tmp_path: Path) -> None:
    assert get_rtt(follow_hint(tmp_path, "graph", make_graph("weight 20"), "weight"), "a", "b") == 40
    assert get_rtt(follow_hint(tmp_path, "graph", make_graph(""), "5 ms"), "a", "b") == 10
    result = import_file(tmp_path, "graph", make_graph('delay 5 bandwidth 100 owner "us"'))
    assert result.has_missing_rates
    assert '"units: {bandwidth: UNIT}"' in get_notes(result)
    assert 'ignored edge attributes: "bandwidth", "owner"' in get_notes(result)


SHADOW = """graph [
  node [ id 0 label "north" host_bandwidth_down "80 Mbit" host_bandwidth_up "20 Mbit" ]
  node [ id 1 label "south" host_bandwidth_down "40960 Kibit" host_bandwidth_up "10240 Kibit" ]
  edge [ source 0 target 0 latency "1 ms" packet_loss 0.0 ]
  edge [ source 0 target 1 latency "45000 us" packet_loss 0.01 ]
]"""


def test_shadow_graph_limits_each_host_and_direction(tmp_path: Path) -> None:
    result = import_file(tmp_path, "graph", SHADOW)
    network, expected = result.network, [20e6, 80e6, 10240 * 1024, 40960 * 1024]
    assert (network.links[0].forward.delay, network.links[0].backward.loss) == (0.045, 0.01)
    assert [get_bottleneck_rate(network, *pair) for pair in (("w1", "w2"), ("w2", "w1"))] == [20e6, 10240 * 1024]
    assert get_bottleneck_rate(scale_network(network, 0.5), "w1", "w2") == 10e6
    ports = {port.name: port.channel.rate for port in plan_network(network, result.tcp).ports}
    assert [ports[name] for name in ("w1>r_north", "r_north>w1", "w2>r_south", "r_south>w2")] == expected
    table = PathTable(network)
    ports = dict(zip(table.names, table.capacities, strict=True))
    assert [8 * ports[name] for name in ("w1>north", "north>w1", "w2>south", "south>w2")] == expected


def test_shadow_graphml_has_implicit_units(tmp_path: Path) -> None:
    keys = [("edge", "latency"), ("edge", "packetloss"), ("node", "bandwidthup"), ("node", "bandwidthdown")]
    text = '<graphml xmlns="http://graphml.graphdrawing.org/xmlns">'
    text += "".join(f'<key id="{name}" for="{kind}" attr.name="{name}" attr.type="double"/>' for kind, name in keys)
    rates = '<data key="bandwidthup">1024</data><data key="bandwidthdown">2048</data>'
    text += f'<graph edgedefault="undirected"><node id="1">{rates}</node><node id="2">{rates}</node>'
    text += '<edge source="1" target="2"><data key="latency">50.0</data><data key="packetloss">0.005</data></edge>'
    network = import_file(tmp_path, "graph", f"{text}</graph></graphml>", name="topology.graphml.xml").network
    assert (network.links[0].forward.delay, network.links[0].forward.loss) == (0.05, 0.005)
    assert (network.sites[0].uplink.rate, network.sites[0].lan.rate) == (8 * 2**20, 16 * 2**20)


@pytest.mark.parametrize("namespace", ["", ' xmlns="http://graphml.graphdrawing.org/xmlns/graphml"'])
def test_handwritten_graphml(tmp_path: Path, namespace: str) -> None:
    """Keys have only an ID, nodes are named by theirs, and one edge relies on a default."""
    text = f"""<graphml{namespace}><key id="delay" for="edge"><default>30</default></key>
        <graph edgedefault="undirected">
        <node id="rome"/><node id="oslo"/><node id="bonn"/><edge source="rome" target="oslo"/>
        <edge source="rome" target="bonn"><data key="delay">5</data></edge></graph></graphml>"""
    result = import_file(tmp_path, "graph", text, "server: oslo", name="net.graphml")
    assert (get_rtt(result, "rome", "oslo"), get_rtt(result, "rome", "bonn")) == (60, 10)
    assert result.network.get_site("server").name == "oslo"
