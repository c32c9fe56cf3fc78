"""Network files that are fitted to ideal measurements."""

import math
from collections.abc import Callable, Sequence
from itertools import permutations
from pathlib import Path

import pytest

from testbed.network.model import Channel
from testbed.network.routes import compute_rtt, get_channels
from testbed.spec.network.topology import Topology, load_topology
from testbed.tools.measure import check
from testbed.tools.measure.caveats import check_iperf3_versions, iter_warnings
from testbed.tools.measure.check import ExchangeCheck
from testbed.tools.measure.estimates import align_flows, estimate_goodput
from testbed.tools.measure.fit import FittedNetwork
from testbed.tools.measure.network_file import format_network_file
from testbed.tools.measure.records import (
    ExchangeRecord,
    FlowRecord,
    HostRecord,
    Measurements,
    Pair,
    PingRecord,
    compute_exchange_time,
)
from testbed.tools.measure.survey import list_pending_tests
from tests.support.cli import run_cli

STOCK = HostRecord(
    address="192.0.2.1", congestion="cubic", slow_start_after_idle=True, receive_buffer=6 << 20, send_buffer=4 << 20
)
RTT = 0.1
OVERHEAD = 1514 / 1448


def make_flow(pair: Pair, num_streams: int, goodput: float, loss: float = 0.0) -> FlowRecord:
    received = [(step / 10, goodput / 8 * step / 10) for step in range(101)]
    sender = [(second, round(loss * goodput / 8 / 1448), RTT) for second in range(1, 11)]
    return FlowRecord(
        pair=pair, num_streams=num_streams, mtu=1500, is_truncated=False, received=received, sender=sender
    )


def measure(
    hosts: Sequence[str],
    limits: Sequence[tuple[float, Callable[[str, str], bool]]],
    per_stream: float = math.inf,
    loss: float = 0.0,
    site: Sequence[str] = (),
) -> Measurements:
    """Return the tests of a network in which the pairs that a predicate selects share its goodput equally."""
    measurements = Measurements(date="2030-01-01", hosts=dict.fromkeys(hosts, STOCK))
    for pair in permutations(hosts, 2):
        measurements.pings.append(PingRecord(pair=pair, rtts=[0.0004 if set(pair) <= set(site) else RTT] * 50))
    while pending := list_pending_tests(hosts, measurements):
        pairs = pending[0].pairs
        num_streams = pending[0].num_streams or 8
        flows = []
        for pair in pairs:
            shares = [rate / sum(uses(*other) for other in pairs) for rate, uses in limits if uses(*pair)]
            flows.append(make_flow(pair, num_streams, min(num_streams * per_stream, *shares), loss))
        measurements.tests.append(flows)
    return measurements


def measure_pair(capacity: float, per_stream: float = math.inf, loss: float = 0.0) -> Measurements:
    return measure("ab", [(capacity, lambda source, target: True)], per_stream, loss)


def fit(directory: Path, measurements: Measurements) -> Topology:
    path = directory / "measured.yaml"
    path.write_text(format_network_file(FittedNetwork(measurements, list(measurements.hosts)), ["Note: # text."]))
    return load_topology(path)


def find_bottleneck(topology: Topology, source: str, target: str) -> Channel:
    return min(get_channels(topology.network, source, target), key=lambda channel: channel.rate or math.inf)


@pytest.mark.parametrize(
    ("per_stream", "cap"),
    [(2.8e6 * 8 / RTT, None), (150e6, 150e6), (50e6, 50e6), (math.inf, None)],
    ids=["stock window", "cap", "cap that needs 32 streams", "no limit"],
)
def test_limited_stream_does_not_become_a_slow_link(tmp_path: Path, per_stream: float, cap: float | None) -> None:
    topology = fit(tmp_path, measure_pair(1e9, per_stream))
    channel = find_bottleneck(topology, "w1", "w2")
    assert channel.rate == pytest.approx(1e9 * OVERHEAD, rel=0.01)
    assert (channel.connection_bandwidth, channel.loss) == (cap, 0)
    assert topology.tcp.send_buffer == 4 << 20


def test_random_loss_and_a_policer_are_told_apart(tmp_path: Path) -> None:
    mathis = 8 * 1448 / RTT * math.sqrt(1.5 / 0.005)
    lossy = find_bottleneck(fit(tmp_path, measure_pair(40e6, mathis, loss=0.005)), "w1", "w2")
    assert (lossy.connection_bandwidth, lossy.loss) == (None, pytest.approx(0.005, rel=0.1))
    policed = find_bottleneck(fit(tmp_path, measure_pair(400e6, 100e6, loss=0.005)), "w1", "w2")
    assert (policed.connection_bandwidth, policed.loss) == (100e6, 0)


@pytest.mark.parametrize(("loss", "warns"), [(0.005, True), (0.04, False)])
def test_loss_from_a_small_sample_warns(loss: float, warns: bool) -> None:
    """At 1.5 Mbit/s, about 900 segments follow the warm-up, of which 5 or 36 are lost."""
    warnings = iter_warnings(FittedNetwork(measure_pair(5e6, 1.5e6, loss), "ab"))
    assert any("few lost packets" in warning for warning in warnings) == warns


def test_lost_pings_alone_are_not_loss(tmp_path: Path) -> None:
    measurements = measure_pair(100e6)
    measurements.pings[0].rtts[:5] = [None] * 5
    assert find_bottleneck(fit(tmp_path, measurements), "w1", "w2").loss == 0


def test_hosts_of_a_site_share_its_uplink(tmp_path: Path) -> None:
    limits = [(10e6, lambda source, target: source in "abc" and target not in "abc")]
    for host, rate in zip("abcde", (20e6, 1e9, 1e9, 1e9, 1e9), strict=True):
        limits.append((rate, lambda source, target, host=host: source == host))
        limits.append((rate, lambda source, target, host=host: target == host))
    topology = fit(tmp_path, measure("abcde", limits, site="abc"))
    assert sum(link.forward.rate < 15e6 for link in topology.network.links) == 1
    expected = {("w1", "w4"): 10e6, ("w3", "w5"): 10e6, ("w4", "w1"): 20e6, ("w2", "w3"): 1e9, ("w4", "w2"): 1e9}
    for pair, goodput in expected.items():
        assert find_bottleneck(topology, *pair).rate == pytest.approx(goodput * OVERHEAD, rel=0.01), pair
    assert compute_rtt(topology.network, "w1", "w2") == pytest.approx(0.0004)
    assert compute_rtt(topology.network, "w1", "w4") == pytest.approx(RTT)


def test_host_names_stay_text(tmp_path: Path) -> None:
    hosts = ["no", "w1", "me@1.10", "you@1.10", "2001:db8::1"]
    network = fit(tmp_path, measure(hosts, [(1e7, lambda source, target: True)])).network
    sites = [network.get_site(worker).name for worker in network.workers]
    assert sites == ["no", "site 2", "1.10", "site 4", "2001:db8::1"]


@pytest.mark.parametrize("first", [25, 60, 91])
def test_data_withheld_after_a_loss_does_not_change_the_goodput(first: int) -> None:
    flow = make_flow(("a", "b"), 1, 8e6)
    for step in range(first, first + 10):
        flow.received[step] = (step / 10, flow.received[first][1])
    assert estimate_goodput([flow]) == pytest.approx(8e6)


def test_flow_that_starts_late_is_not_counted_twice() -> None:
    """One flow has a link of 1 MB/s to itself for 5 s, and then shares it."""
    early = make_flow(("a", "b"), 8, 8e6)
    early.received = [(0, 0), (5, 5e6), (10, 7.5e6)]
    late = make_flow(("a", "c"), 8, 4e6)
    late.received = [(0, 0), (5, 2.5e6)]
    del late.sender[5:]
    align_flows([early, late])
    assert estimate_goodput([early, late]) == pytest.approx(8e6)


def test_doubtful_measurements_warn() -> None:
    assert not list(iter_warnings(FittedNetwork(measure_pair(1e9), "ab")))
    measurements = measure_pair(1e9, per_stream=1e6)
    measurements.hosts["b"] = STOCK.model_copy(update={"congestion": "htcp"})
    (flow,) = measurements.tests[0]
    flow.is_truncated = True
    del flow.received[10:]
    truncated, unfilled, settings = iter_warnings(FittedNetwork(measurements, "ab"))
    assert "from a to b had not settled" in truncated and "--max-traffic" in truncated
    assert "lower bound" in unfilled
    assert "differs on b" in settings


@pytest.mark.parametrize(("emulated", "warns"), [(8.9, True), (9.1, False), (10.9, False), (11.1, True)])
def test_check_warns_beyond_a_tenth_of_the_median(emulated: float, warns: bool) -> None:
    assert bool(ExchangeCheck(10**6, [9.8, 10, 10.6], emulated, "virtual").list_warnings()) == warns


@pytest.mark.parametrize(
    ("real", "emulated", "may_share_links", "advice"),
    [
        (10, 5, True, "share a link"),
        (10, 5, False, "--duration"),
        (10, 15, True, "--duration"),
        (0.3, 0.2, True, "--model-size"),
    ],
)
def test_failed_check_names_its_likely_cause(real: float, emulated: float, may_share_links: bool, advice: str) -> None:
    (warning,) = ExchangeCheck(10**6, [real], emulated, "virtual").list_warnings(may_share_links)
    assert advice in warning
    assert ("--duration" in warning) == (advice == "--duration")


def test_exchange_ends_when_the_slowest_message_has_arrived() -> None:
    flows = [make_flow(("a", "b"), 1, 8e6), make_flow(("b", "a"), 1, 2e6)]
    assert compute_exchange_time(flows, 333_000) == pytest.approx(333_000 * 8 / 2e6)


def test_check_times_the_size_that_arrived_everywhere(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """In 10 s, the flows deliver 10 MB and 2.5 MB, although the messages have 4 MB."""
    flows = [make_flow(("a", "b"), 1, 8e6), make_flow(("b", "a"), 1, 2e6)]
    exchange = ExchangeRecord(hosts=["a", "b"], size=4_000_000, time=10, flows=flows)
    older = ExchangeRecord(hosts=["a", "b"], size=4_000_000, time=16)
    monkeypatch.setattr(check, "check_exchange", lambda path, *arguments: arguments)
    workers = {"a": "w1", "b": "w2"}
    excess = {("w1", "w2"): 7_500_000, ("w2", "w1"): 0}
    assert check.check_exchanges(tmp_path, [older, exchange], workers) == (2_500_000, [10], excess)
    assert check.check_exchanges(tmp_path, [older], workers) == (4_000_000, [16])


def test_experiments_repeat_the_warnings_of_the_measurement(tmp_path: Path) -> None:
    findings = ["It took 2 s.", "Warning: the times differ; measure again."]
    network = FittedNetwork(measure_pair(1e7), ["a", "b"])
    (tmp_path / "measured.yaml").write_text(format_network_file(network, findings))
    (tmp_path / "e.yaml").write_text(
        "network: ./measured.yaml\nworkload: {data: digits, model: softmax, batch_size: 32, lr: 0.1}\n"
        "compute: {step: 20 ms}\nalgorithms: [ssgd]\nhorizon: {time: 9 s, evaluate_every: 1 s, target: 80%}\n"
    )
    result = run_cli(tmp_path, "check", "e.yaml")
    assert "network.source: the times differ; measure again" in result.stderr
    assert "It took" not in result.stderr


def test_old_iperf3_is_named_with_its_host() -> None:
    versions = {"ada": (3, 9), "bob": (3, 12), "eve": ()}
    hosts = {name: STOCK.model_copy(update={"iperf3_version": version}) for name, version in versions.items()}
    (warning,) = check_iperf3_versions(Measurements(date="", hosts=hosts), list(hosts))
    assert warning.startswith("iperf3 3.9 on ada can")
