"""The sequence of tests on the real hosts, within a limit on their traffic."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import ExitStack, closing
from itertools import accumulate, permutations
from statistics import median
from typing import Any, NamedTuple

from testbed.network.model import Channel
from testbed.spec.importers.tabular.iperf import list_reports
from testbed.tools.measure.estimates import align_flows, estimate_goodput, format_rate, scales_with_streams
from testbed.tools.measure.probes import Session, inspect_host, run_iperf, run_pings
from testbed.tools.measure.records import ExchangeRecord, FlowRecord, Measurements, Pair, list_incoming, list_outgoing
from testbed.tools.measure.request import MAX_STREAMS, MIN_FLOW_SIZE, NUM_EXCHANGES, NUM_STREAMS, WIRE_OVERHEAD, Request
from testbed.tools.measure.shell import MeasurementError, RemoteShell, get_last_line

_BLOCK_SIZE = 128 * 1024
"""Size of iperf3's writes. Each stream can exceed the requested size by one."""
_LIMIT_REACHED = "the remaining tests would exceed the traffic limit; raise --max-traffic"


class PendingTest(NamedTuple):
    """Pairs that send at once, with this many streams each, or with as many as each needed alone."""

    pairs: tuple[Pair, ...]
    num_streams: int | None = None


def list_pending_tests(hosts: Sequence[str], measurements: Measurements) -> list[PendingTest]:
    """Return the tests that are missing. The RTTs and the results of these tests can add others."""
    tests = []
    # In this order, an interruption leaves a complete network of the first hosts.
    pairs = sorted(permutations(hosts, 2), key=lambda pair: max(map(hosts.index, pair)))
    for pair in pairs:
        parallel = measurements.find_test([pair])
        if not measurements.find_test([pair], is_parallel=False):
            tests.append(PendingTest((pair,), 1))
        if not parallel:
            tests.append(PendingTest((pair,), NUM_STREAMS))
        elif parallel[0].num_streams < MAX_STREAMS and scales_with_streams(measurements, pair):
            tests.append(PendingTest((pair,), MAX_STREAMS))
    sites = [[host] for host in hosts]
    if all(map(measurements.list_probes, pairs)):
        sites = measurements.group_by_site(hosts)
    shared = [list_outgoing(source, target) for source, target in permutations(sites, 2)]
    for group in [*([host] for host in hosts), *sites]:
        shared += [list_outgoing(group, hosts), list_incoming(group, hosts)]
    for flows in shared:
        if len(flows) > 1 and not measurements.find_test(flows):
            tests.append(PendingTest(tuple(sorted(flows))))
    return list(dict.fromkeys(tests))


def count_pending_exchanges(request: Request, measurements: Measurements) -> int:
    """Return the number of exchanges that the final check still needs."""
    return NUM_EXCHANGES - len(measurements.list_exchange_times(request.names, request.model_size))


class Survey:
    """Adds what is missing to the measurements, and saves them after each test."""

    def __init__(self, request: Request, measurements: Measurements, report: Callable[[str], None]) -> None:
        self.traffic = 0.0
        """Bytes that have been charged to the limit."""
        self._request = request
        self._measurements = measurements
        self._report = report
        self._shells: dict[str, RemoteShell] = {}

    def run(self) -> None:
        """Run the tests.

        Raises:
            MeasurementError: If a host cannot be used, or the traffic limit is reached.
        """
        request = self._request
        measurements = self._measurements
        with ExitStack() as stack:
            for host in request.hosts:
                shell = stack.enter_context(closing(RemoteShell(host, request.ssh_config)))
                self._connect(shell)
            pairs = [pair for pair in permutations(request.names, 2) if not measurements.list_probes(pair)]
            measurements.pings += run_pings(self._shells, pairs)
            measurements.save(request.records_path)
            while pending := list_pending_tests(request.names, measurements):
                measurements.tests.append(self._run_next(pending))
                measurements.save(request.records_path)
            while count_pending_exchanges(request, measurements):
                measurements.exchanges.append(self._run_exchange())
                measurements.save(request.records_path)

    def _connect(self, shell: RemoteShell) -> None:
        name = shell.host.name
        shell.connect()
        record = inspect_host(shell, self._request.ports)
        if self._measurements.hosts.get(name, record) != record:
            self._report(f"The TCP settings of {name} have changed, so its tests are repeated.")
            self._measurements.forget(name)
        self._measurements.hosts[name] = record
        self._shells[name] = shell

    def _compute_exchange_traffic(self) -> float:
        send_buffer = max(self._measurements.hosts[name].send_buffer for name in self._shells)
        return self._request.compute_exchange_traffic(send_buffer)

    def _allocate(self, pending: Sequence[PendingTest]) -> int:
        """Return the payload that each flow of the next test may send: an equal part of what is left."""
        reserved = count_pending_exchanges(self._request, self._measurements) * self._compute_exchange_traffic()
        available = (self._request.max_traffic - self.traffic - reserved) / WIRE_OVERHEAD
        size = int(available / sum(len(test.pairs) for test in pending))
        if size < MIN_FLOW_SIZE / 2:
            raise MeasurementError(_LIMIT_REACHED)
        return size

    def _run_next(self, pending: Sequence[PendingTest]) -> list[FlowRecord]:
        test = pending[0]
        allowance = self._allocate(pending)
        sessions = []
        for pair in test.pairs:
            source, target = pair
            num_streams = test.num_streams or self._measurements.find_test([pair])[0].num_streams
            size = allowance - num_streams * _BLOCK_SIZE
            rtt = self._measurements.get_rtt(pair)
            sessions.append(Session(self._shells[source], self._shells[target], rtt, num_streams, size))
        results = run_iperf(sessions, self._request.port, self._request.duration)
        flows = []
        for session, (sender, receiver) in zip(sessions, results, strict=True):
            self._charge(sender)
            flows.append(_read_flow(session, sender, receiver))
        align_flows(flows)
        self._report(f"{_describe_test(flows)}: {format_rate(estimate_goodput(flows))} ({len(pending) - 1} to go)")
        return flows

    def _run_exchange(self) -> ExchangeRecord:
        request = self._request
        if self.traffic + self._compute_exchange_traffic() > request.max_traffic:
            raise MeasurementError(_LIMIT_REACHED)
        sessions = []
        sequential_time = 0.0
        for pair in permutations(request.names, 2):
            source, target = pair
            rtt = self._measurements.get_rtt(pair)
            # The client receives, because a sending client ends the test while its buffer is still full.
            session = Session(self._shells[target], self._shells[source], rtt, 1, request.model_size, is_reverse=True)
            sessions.append(session)
            goodput = estimate_goodput(self._measurements.find_test([pair], is_parallel=False))
            sequential_time += 8 * request.model_size / goodput
        results = run_iperf(sessions, request.port, 30 + 2 * sequential_time)
        times = []
        for session, (receiver, sender) in zip(sessions, results, strict=True):
            self._charge(sender)
            reports = list_reports(receiver)
            if round(sum(report.size for report in reports)) < request.model_size:
                route = f"from {session.server.host.name} to {session.client.host.name}"
                raise MeasurementError(f"the message {route} did not arrive in time; check that the path still works")
            # The receiver's clock starts one delay after the sender's.
            times.append(reports[-1].end + session.rtt / 2)
        self._report(f"all to all: {max(times):.3g} s")
        return ExchangeRecord(hosts=request.names, size=request.model_size, time=max(times))

    def _charge(self, sender: Any) -> None:
        """Add what a sender wrote and retransmitted to the traffic."""
        written = sum(report.size for report in list_reports(sender))
        num_retransmitted = sum(interval["sum"].get("retransmits", 0) for interval in sender["intervals"])
        self.traffic += written * WIRE_OVERHEAD + num_retransmitted * _read_mtu(sender)


def _read_mtu(sender: Any) -> int:
    return int(sender["intervals"][-1]["streams"][0].get("pmtu") or Channel().mtu)


def _read_flow(session: Session, sender: Any, receiver: Any) -> FlowRecord:
    """Combine the JSON output of both ends, or raise `MeasurementError` if the test broke off."""
    source = session.client.host.name
    target = session.server.host.name
    error = sender.get("error", "")
    if error and not error.startswith("interrupt"):  # the job's timeout is the usual end
        problem = f"the test from {source} to {target} failed ({get_last_line(error)})"
        raise MeasurementError(f"{problem}; check that the path still works")
    writes = list_reports(sender)
    is_truncated = round(sum(report.size for report in writes)) >= session.size
    reports = list_reports(receiver)
    if not is_truncated:  # the receiver may have waited for the news that the sender had stopped
        reports = [report for report in reports if report.end <= writes[-1].end]
    if not any(report.size for report in reports[len(reports) // 2 :]):
        raise MeasurementError(f"the test from {source} to {target} stalled; check the path and its MTU")
    times = [round(report.end, 6) for report in reports]
    totals = accumulate(round(report.size) for report in reports)
    samples = []
    for interval in sender["intervals"]:
        rtt = median(stream.get("rtt", 0) for stream in interval["streams"]) / 1e6
        samples.append((round(interval["sum"]["end"], 6), interval["sum"].get("retransmits", 0), rtt))
    return FlowRecord(
        pair=(source, target),
        num_streams=session.num_streams,
        mtu=_read_mtu(sender),
        is_truncated=is_truncated,
        received=[(0, 0), *zip(times, totals, strict=True)],
        sender=samples,
    )


def _describe_test(flows: Sequence[FlowRecord]) -> str:
    sources = ", ".join(dict.fromkeys(flow.pair[0] for flow in flows))
    targets = ", ".join(dict.fromkeys(flow.pair[1] for flow in flows))
    num_streams = sum(flow.num_streams for flow in flows)
    streams = "1 stream" if num_streams == 1 else f"{num_streams} streams"
    return f"{sources} to {targets}, {streams}"
