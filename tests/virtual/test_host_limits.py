"""Backpressure from a host's own port, limits per connection and per host, and the MTU, on both engines."""

import pytest

from tests.support.exchange import make_pair, run_exchange

pytestmark = [pytest.mark.exhaustive, pytest.mark.usefixtures("kernel")]

PACKET_MODELS = ["virtual", "packet"]
MODELS = [*PACKET_MODELS, "flow"]
LONG_LINK = "bandwidth: 10 Gbit/s, rtt: 80 ms"


@pytest.mark.parametrize("model", MODELS)
def test_lan_delay_only_adds_latency(model: str) -> None:
    """40 MB need 1.67 s at 200 Mbit/s. The window reaches the BDP of 2 MB after eight round trips."""
    near, far = (
        run_exchange(model, make_pair(LONG_LINK, f"{{bandwidth: 200 Mbit/s, delay: {delay}}}"), "40 MB")
        for delay in ("0 ms", "0.2 ms")
    )
    assert far.drops == {}
    assert far.seconds == pytest.approx(near.seconds, rel=0.03)
    assert 1.67 < far.seconds < 1.67 + 12 * 0.08


@pytest.mark.parametrize(
    ("lan", "keys"),
    [
        ("delay: 20 ms", ""),
        ("delay: 1 ms, jitter: 10 us", ""),
        ("delay: 1 ms", "tcp: {streams: 64}"),
        ("delay: 1 ms", "forwarding: sdn"),
    ],
)
def test_hosts_keep_their_packets(lan: str, keys: str) -> None:
    result = run_exchange("virtual", make_pair(LONG_LINK, f"{{bandwidth: 200 Mbit/s, {lan}}}", keys), "40 MB")
    assert [port for port in result.drops if port.startswith("w")] == []


@pytest.mark.parametrize("model", PACKET_MODELS)
def test_lan_delay_applies_in_each_direction(model: str) -> None:
    """Both directions take 30 + 5 + 2 ms, like a single link with that delay."""
    sites = "{a: {hosts: [w1], lan: {bandwidth: 1 Gbit/s, delay: 30 ms}}, b: {hosts: [w2], lan: {delay: 2 ms}}}"
    network = f"{{sites: {sites}, links: [{{between: [a, b], bandwidth: 1 Gbit/s, delay: 5 ms}}]}}"
    expected = run_exchange(model, make_pair("bandwidth: 1 Gbit/s, delay: 37 ms"), "4 kB").seconds
    assert run_exchange(model, network, "4 kB").seconds == pytest.approx(expected, abs=0.0005)


@pytest.mark.parametrize("model", PACKET_MODELS)
@pytest.mark.parametrize(("streams", "goodput"), [(1, 20e6), (4, 80e6), (8, 100e6 * 1448 / 1514)])
def test_connections_are_limited_until_they_fill_the_link(model: str, streams: int, goodput: float) -> None:
    link = "bandwidth: 100 Mbit/s, rtt: 4 ms, queue: 10 MB, connection_bandwidth: 20 Mbit/s"
    result = run_exchange(model, make_pair(link, keys=f"tcp: {{streams: {streams}}}"), "20 MB")
    assert result.seconds == pytest.approx(8 * 20e6 / goodput, rel=0.05)


@pytest.mark.parametrize("model", PACKET_MODELS)
def test_each_path_has_its_own_connection_limit(model: str) -> None:
    """The link between a and c is the slowest, and the LAN's limit does not bind."""
    sites = {
        name: f"{{hosts: [w{rank}], lan: {{connection_bandwidth: 60 Mbit/s}}}}" for rank, name in enumerate("abc", 1)
    }
    links = [
        f"{{between: [{ends}], bandwidth: 1 Gbit/s, rtt: 4 ms, connection_bandwidth: {limit} Mbit/s}}"
        for ends, limit in (("a, b", 50), ("a, c", 40), ("b, c", 100))
    ]
    network = f"{{sites: {sites}, links: {links}}}".replace("'", "")
    result = run_exchange(model, network, "10 MB")
    assert (result.seconds, result.drops) == (pytest.approx(8 * 10 / 40, rel=0.03), {})


@pytest.mark.parametrize("model", MODELS)
@pytest.mark.parametrize("sites", ["site1, site2, site3", "site1"])
def test_processing_overlaps_with_the_transfer(model: str, sites: str) -> None:
    """A limited host sends and receives 2 x 10 MB in 3.2 s. Its link alone would take 1.7 s."""
    processing = f"{{throughput: 50 Mbit/s, sites: [{sites}]}}"
    links = "{bandwidth: 100 Mbit/s, rtt: 4 ms, queue: 20 MB}"
    result = run_exchange(model, f"{{preset: star, workers: 3, links: {links}, processing: {processing}}}", "10 MB")
    assert (result.seconds, result.drops) == (pytest.approx(3.2, rel=0.06), {})


@pytest.mark.parametrize("model", PACKET_MODELS)
@pytest.mark.parametrize("mtu", [576, 9001])
def test_mtu_sets_the_header_overhead(model: str, mtu: int) -> None:
    network = make_pair("bandwidth: 1 Gbit/s, rtt: 2 ms", "{bandwidth: 40 Mbit/s}", f"mtu: {mtu}")
    wire_time = 8 * 20e6 * (mtu + 14) / (mtu - 52) / 40e6
    assert wire_time < run_exchange(model, network, "20 MB").seconds < 1.03 * wire_time
