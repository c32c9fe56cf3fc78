"""Tests for the keys `mtu`, `connection_bandwidth`, `per_connection` and `processing`."""

from pathlib import Path

import pytest

from testbed.analysis.text.network import describe_topology
from testbed.network import routes
from testbed.network.gso import get_bulk_min_segs, get_gso_max_segs
from testbed.network.model import Network, Processing
from testbed.network.planner import plan_network
from testbed.network.scaling import scale_network
from testbed.runner.loading import read_document
from testbed.spec.loader.sweep import Sweep
from testbed.spec.parsing.yaml_loader import parse_yaml
from testbed.spec.serialisation import deserialise, serialise
from testbed.spec.sim_limits import list_unsupported
from tests.support.cli import run_cli
from tests.support.exchange import make_pair
from tests.support.network_files import TOPOLOGIES, collect_errors, parse_network
from tests.support.planned_warnings import list_settings_warnings

LINK = "bandwidth: 1 Gbit/s, rtt: 100 ms"
LIMITS = "mtu: 9000, connection_bandwidth: 200 Mbit/s, processing: {throughput: 100 MB/s, per_message: 2 ms}"


def read_sweep(network: str, keys: str = "") -> Sweep:
    text = f"""
network: {network}
workload: {{data: digits, model: softmax, batch_size: 8, lr: 0.1, payload: 2 GB}}
compute: {{step: 1 ms}}
algorithms: [allreduce]
horizon: {{time: 100 s, evaluate_every: 100 s, target: 99%}}
{keys}
"""
    return read_document(parse_yaml(text, "limits.yaml"), Path("limits.yaml"))


def read_runs(network: str, keys: str = ""):
    return read_sweep(network, keys).runs


def test_description() -> None:
    text = describe_topology(parse_network(make_pair(LINK, keys=LIMITS)))
    assert text.endswith(
        "a limit of 200 Mbit/s per connection, hosts that process 800 Mbit/s, "
        "a cost of 2 ms per message, an MTU of 9000 bytes"
    )


def test_limits_are_stored_only_if_set() -> None:
    limited, plain = (parse_network(make_pair(LINK, keys=keys)).network for keys in (LIMITS, ""))
    assert deserialise(Network, serialise(limited)) == limited
    assert not any(key in str(serialise(plain)) for key in ("mtu", "connection_bandwidth", "processing"))


def test_own_keys_take_precedence() -> None:
    link = f"{LINK}, forward: {{connection_bandwidth: 300 Mbit/s}}"
    text = make_pair(link, keys=LIMITS).replace("[w2],", "[w2], processing: {per_message: 1 s},")
    network = parse_network(text).network
    assert [routes.get_connection_limit(network, *ends) for ends in (("w1", "w2"), ("w2", "w1"))] == [300e6, 200e6]
    assert [site.processing for site in network.sites] == [Processing(800e6, 0.002), Processing(None, 1.0)]


def test_scaling_applies_to_rates_only() -> None:
    network = scale_network(parse_network(make_pair(LINK, keys=LIMITS)).network, 0.1)
    assert routes.get_connection_limit(network, "w1", "w2") == 20e6
    assert network.sites[0].processing == Processing(80e6, 0.002)


def test_default_queue_holds_twenty_jumbo_frames() -> None:
    (link,) = parse_network(make_pair("bandwidth: 1 Mbit/s, rtt: 1 ms", keys="mtu: 9000")).network.links
    assert link.channel("a").queue == pytest.approx(20 * 9014, rel=0.01)


def test_aws10_per_connection() -> None:
    shared = parse_network("aws10", TOPOLOGIES).network
    limited = parse_network("{use: aws10, per_connection: true, bandwidth: 4 Gbit/s, slowdown: 2}", TOPOLOGIES).network
    assert [link.forward.connection_bandwidth for link in limited.links] == [
        link.forward.rate / 2 for link in shared.links
    ]
    assert {link.forward.rate for link in limited.links} == {2e9}


@pytest.mark.parametrize(
    ("options", "text"),
    [
        ([], 'the capacity of a link, shared by all its connections; if they were measured with one stream, add "per'),
        (
            ["--set", "per_connection: true"],
            "the goodput of one connection; all connections on a link share 100 Gbit/s",
        ),
    ],
)
def test_check_states_how_a_matrix_is_read(tmp_path: Path, options: list[str], text: str) -> None:
    (tmp_path / "rates.csv").write_text("from,to,rtt_ms,mbps\nparis,lima,180,40\n")
    assert text in " ".join(run_cli(tmp_path, "network", "check", "rates.csv", *options).stdout.split())


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (make_pair(LINK, keys="mtu: 100"), "576"),
        (make_pair(f"{LINK}, queue: 8 kB", keys="mtu: 9000"), "a frame of 9014 B does not fit in a queue of 8000 B"),
        (make_pair(f"{LINK}, connection_bandwidth: 40 Gbit/s"), "must be from 200 kbit/s to 30 Gbit/s"),
        (make_pair(LINK, keys="processing: {sites: [a]}"), 'set "throughput" or "per_message"'),
        (make_pair(LINK, keys="processing: {throughput: 1 GB/s, sites: [c]}"), '"c" is not a site of this network'),
        ("{sites: {a: {hosts: [w1, w2]}}, connection_bandwidth: 1 Mbit/s}", "applies to links between sites"),
        ("{use: aws13, bandwidth: 1 Gbit/s, per_connection: true}", "the matrix has no bandwidths"),
        ("{use: aws10, per_connection: true, connection_bandwidth: 1 Gbit/s}", "cannot be combined"),
    ],
)
def test_errors(text: str, message: str) -> None:
    (error,) = collect_errors(text, TOPOLOGIES)
    assert message in error


def test_flow_model_is_avoided_or_warns() -> None:
    automatic = read_sweep(make_pair(LINK, keys=LIMITS), "engine: sim")
    assert (list_unsupported(automatic.runs[0]), list_settings_warnings(automatic)) == ([], [])
    flow = read_sweep(make_pair(LINK, keys=LIMITS), "engine: sim\nsim: {model: flow}")
    assert {"connection_bandwidth", "mtu"} < set(list_unsupported(flow.runs[0]))
    (warning,) = list_settings_warnings(flow)
    assert warning == 'Not simulated: connection_bandwidth, mtu; use "sim: {model: packet}"'


@pytest.mark.parametrize(("slowdown", "warns"), [(2, True), (10, False)])
def test_warns_if_a_slowdown_stays_above_the_connection_limit(slowdown: int, warns: bool) -> None:
    keys = f"connection_bandwidth: 200 Mbit/s, events: [{{at: 1 s, site: a, slowdown: {slowdown}}}]"
    assert bool(list_settings_warnings(read_sweep(make_pair(LINK, keys=keys)))) == warns


@pytest.mark.parametrize(
    ("link", "keys", "segments"),
    [
        (LINK, "", 10),
        (LINK, "mtu: 9000", 1),
        (LINK, "tcp: {buffer: default}", 45),
        (LINK, "tcp: {buffer: default}, mtu: 9000", 7),
        (f"{LINK}, queue: 1 MB", "", 45),
        (f"{LINK}, queue: 100 ms", "", 10),
        (f"{LINK}, queue: 45420 B", "", 20),  # two thirds of 30 frames
        (f"{LINK}, loss: 1%", "tcp: {buffer: default}", 1),
    ],
)
def test_gso_size(link: str, keys: str, segments: int) -> None:
    topology = parse_network(make_pair(link, keys=keys))
    assert get_gso_max_segs(topology.network, (), topology.tcp) == segments


@pytest.mark.parametrize(("link", "packet"), [(LINK, 45 * 1448), (f"{LINK}, loss: 1%", 1448)])
def test_stock_send_buffer_holds_the_same_data_at_any_gso_size(link: str, packet: int) -> None:
    topology = parse_network(make_pair(link, keys="tcp: {buffer: default}"))
    (wmem,) = (item.value for item in plan_network(topology.network, topology.tcp).sysctls if "tcp_wmem" in item.key)
    assert int(wmem.split()[2]) * packet / (packet + 768) == pytest.approx(4 * 2**20 * 65160 / (65160 + 768))


@pytest.mark.parametrize(
    ("link", "keys", "warns"),
    [
        (f"{LINK}, queue: 125 kB", "", True),
        (f"{LINK}, queue: 125 kB", "tcp: {congestion: bbr}", False),
        (f"{LINK}, queue: 2 MB", "", False),
        ("bandwidth: 100 Mbit/s, rtt: 1 s, queue: 125 kB", "", False),
    ],
)
def test_warns_about_cubic_with_a_shallow_queue(link: str, keys: str, warns: bool) -> None:
    warnings = list_settings_warnings(read_sweep(make_pair(link, keys=keys)))
    assert ["holds 1.0% of the bandwidth-delay product" in text for text in warnings] == ([True] if warns else [])


@pytest.mark.parametrize(
    ("link", "segments"),
    [
        ("bandwidth: 10 Gbit/s, rtt: 100 ms", 45),
        ("bandwidth: 100 Mbit/s, rtt: 100 ms", 8),  # 12.5 kB per ms
        ("bandwidth: 10 Gbit/s, rtt: 100 ms, queue: 250 kB", 10),  # a sixteenth of 165 frames
        ("bandwidth: 1 Mbit/s, rtt: 100 ms", 2),
    ],
)
def test_smallest_gso_packet_of_a_bulk_run(link: str, segments: int) -> None:
    assert get_bulk_min_segs(parse_network(make_pair(link)).network) == segments
