"""Warnings about measurements that a network file cannot be trusted to reflect."""

from collections.abc import Iterator, Sequence
from itertools import permutations

from testbed.listing import join_truncated
from testbed.tools.measure import estimates
from testbed.tools.measure.fit import FittedNetwork
from testbed.tools.measure.probes import REPORT_INTERVAL
from testbed.tools.measure.records import FlowRecord, Measurements, Pair

_MIN_ROUND_TRIPS = 25
"""RTTs that a test needs, so that most of it follows slow start."""
_MIN_REPORTS = 3
_MAX_LISTED = 3
_MIN_IPERF3 = (3, 12)
"""The oldest version that was accurate with several streams on a path with delay."""


def iter_warnings(network: FittedNetwork) -> Iterator[str]:
    """Yield each warning, with its action."""
    yield from check_iperf3_versions(network.measurements, network.hosts)
    yield from _check_tests(network)
    yield from _check_streams(network)
    yield from _check_tcp_settings(network)


def are_tests_conclusive(network: FittedNetwork) -> bool:
    """Return whether longer tests are unlikely to change the network."""
    return not any(_check_tests(network))


def check_iperf3_versions(measurements: Measurements, hosts: Sequence[str]) -> Iterator[str]:
    """Yield a warning if any of the hosts has an iperf3 whose receiver falls behind."""
    outdated = []
    for host in hosts:
        version = measurements.hosts[host].iperf3_version
        if version and version < _MIN_IPERF3:
            outdated.append(f"{version[0]}.{version[1]} on {host}")
    if outdated:
        problem = f"iperf3 {join_truncated(outdated)} can report a third too little goodput on a path with delay"
        yield f"{problem}; install 3.12 or later, and measure again with --replace"


def _check_tests(network: FittedNetwork) -> Iterator[str]:
    measurements = network.measurements
    pairs = list(permutations(network.hosts, 2))
    unsettled: dict[str, set[Pair]] = {}
    for flows in measurements.tests:
        tested = {flow.pair for flow in flows}
        if tested.issubset(pairs) and not _has_settled(measurements, flows):
            option = "--max-traffic" if any(flow.is_truncated for flow in flows) else "--duration"
            unsettled.setdefault(option, set()).update(tested)
    for option, affected in unsettled.items():
        problem = f"the goodput {_format_pairs(sorted(affected))} had not settled"
        yield f"{problem}; measure again with --replace and a larger {option}"
    uncertain = [pair for pair in pairs if estimates.is_loss_uncertain(measurements, pair)]
    if uncertain:
        problem = f"the loss {_format_pairs(uncertain)} is estimated from few lost packets"
        yield f"{problem}; measure again with --replace and about five times the --duration"


def _check_streams(network: FittedNetwork) -> Iterator[str]:
    measurements = network.measurements
    pairs = permutations(network.hosts, 2)
    unfilled = [pair for pair in pairs if estimates.scales_with_streams(measurements, pair)]
    if unfilled:
        problem = f"the streams {_format_pairs(unfilled)} may not have filled the path"
        yield f"{problem}, so its bandwidth is a lower bound; raise it in the file if you know the capacity"


def _has_settled(measurements: Measurements, flows: Sequence[FlowRecord]) -> bool:
    rtt = max(measurements.get_rtt(flow.pair) for flow in flows)
    if estimates.get_duration(flows) < max(_MIN_ROUND_TRIPS * rtt, _MIN_REPORTS * REPORT_INTERVAL):
        return False
    # On a lossy path, one stream is never steady.
    return flows[0].num_streams == 1 or estimates.is_steady(flows, 0.25)


def _check_tcp_settings(network: FittedNetwork) -> Iterator[str]:
    for key in ("congestion", "slow_start_after_idle"):
        value = getattr(network.tcp, key)
        others = [host for host in network.hosts if getattr(network.measurements.hosts[host], key) != value]
        if others:
            problem = f"tcp.{key} is {str(value).lower()} for all hosts, but the setting differs on {', '.join(others)}"
            yield f"{problem}; try other values in your experiment, or configure the hosts alike"


def _format_pairs(pairs: Sequence[Pair]) -> str:
    return join_truncated([f"from {source} to {target}" for source, target in pairs], _MAX_LISTED)
