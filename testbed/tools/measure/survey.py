"""The sequence of tests on the real hosts, within a limit on their traffic.

The final check's traffic is reserved first. A test counts as what the hosts' interfaces sent, and at least its payload
plus 10%. iperf3 discards what is in its send buffer when it finishes, so in the final check each host writes more than
the message, and the emulation sends as much as arrived.
"""

from collections import defaultdict
from collections.abc import Callable, Sequence
from contextlib import ExitStack, closing
from itertools import accumulate, permutations
from statistics import median
from typing import Any, NamedTuple

from testbed.network.model import Channel
from testbed.spec.importers.tabular.iperf import list_reports
from testbed.spec.importers.tabular.send_buffer import Report
from testbed.tools.measure.caveats import check_iperf3_versions
from testbed.tools.measure.estimates import align_flows, estimate_goodput, format_rate, scales_with_streams
from testbed.tools.measure.probes import MAX_BLOCK_SIZE, Session, inspect_host, run_iperf, run_pings
from testbed.tools.measure.records import (
    ExchangeRecord,
    FlowRecord,
    Measurements,
    Pair,
    compute_exchange_time,
    list_incoming,
    list_outgoing,
)
from testbed.tools.measure.request import MAX_STREAMS, MIN_FLOW_SIZE, NUM_EXCHANGES, NUM_STREAMS, WIRE_OVERHEAD, Request
from testbed.tools.measure.shell import MeasurementError, RemoteShell, get_last_line
from testbed.tools.measure.traffic_guard import TrafficGuard

_MIN_BLOCK_SIZE = 1024
_BLOCKS_PER_MESSAGE = 64
_BLOCK_TIME = 0.02
"""Seconds in which a stream should deliver a block, so that its receiver's reports are smooth."""
_ACK_FRACTION = 0.05
"""Traffic of a receiver, as a fraction of the payload."""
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
        previous = self._measurements.hosts.get(name, record)
        previous.iperf3_version = previous.iperf3_version or record.iperf3_version
        if previous != record:
            self._report(f"The iperf3 version or the TCP settings of {name} have changed, so its tests are repeated.")
            self._measurements.forget(name)
        self._measurements.hosts[name] = record
        self._shells[name] = shell
        for warning in check_iperf3_versions(self._measurements, [name]):  # while the user can still save the traffic
            self._report(f"Warning: {warning}.")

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
            size = allowance - num_streams * MAX_BLOCK_SIZE
            rtt = self._measurements.get_rtt(pair)
            block_size = MAX_BLOCK_SIZE
            earlier = self._measurements.find_test([pair]) or self._measurements.find_test([pair], is_parallel=False)
            if earlier:
                stream_rate = estimate_goodput(earlier) / 8 / num_streams / len(test.pairs)
                block_size = _limit_block_size(_BLOCK_TIME * stream_rate)
            sessions.append(Session(self._shells[source], self._shells[target], rtt, num_streams, size, block_size))
        flows = self._run_sessions(sessions, self._request.duration, _read_flow)
        align_flows(flows)
        self._report(f"{_describe_test(flows)}: {format_rate(estimate_goodput(flows))} ({len(pending) - 1} to go)")
        return flows

    def _run_exchange(self) -> ExchangeRecord:
        request = self._request
        sessions = []
        sequential_time = 0.0
        for pair in permutations(request.names, 2):
            source, target = pair
            rtt = self._measurements.get_rtt(pair)
            (single,) = self._measurements.find_test([pair], is_parallel=False)
            size = request.compute_exchange_size(self._measurements.hosts[source].send_buffer, single.backlog)
            block_size = _limit_block_size(request.model_size / _BLOCKS_PER_MESSAGE)
            sessions.append(Session(self._shells[source], self._shells[target], rtt, 1, size, block_size))
            sequential_time += 8 * size / estimate_goodput([single])
        flows = self._run_sessions(sessions, 30 + 2 * sequential_time, _read_message)
        for flow in flows:
            _, arrived = flow.received[-1]
            if not arrived or (arrived < request.model_size and not flow.is_truncated):
                problem = f"the message from {' to '.join(flow.pair)} did not arrive in time"
                raise MeasurementError(f"{problem}; check that the path still works")
        time = compute_exchange_time(flows, request.model_size)
        self._report(f"all to all: {time:.3g} s")
        return ExchangeRecord(hosts=request.names, size=request.model_size, time=time, flows=flows)

    def _run_sessions(
        self, sessions: Sequence[Session], duration: float, read: Callable[[Session, Any, Any], FlowRecord]
    ) -> list[FlowRecord]:
        """Run simultaneous tests within the traffic limit, and read the output of each sender and receiver."""
        planned: dict[RemoteShell, float] = defaultdict(float)
        for session in sessions:
            size = session.size + session.num_streams * session.block_size
            planned[session.client] += size * (WIRE_OVERHEAD - _ACK_FRACTION)
            planned[session.server] += size * _ACK_FRACTION
        available = self._request.max_traffic - self.traffic
        if sum(planned.values()) > available:
            raise MeasurementError(_LIMIT_REACHED)
        guard = TrafficGuard(planned, available)
        results = run_iperf(sessions, self._request.port, duration, guard)
        # The counters miss a host's second interface. TCP's count of retransmissions is of no use here, because it
        # includes packets that the host's own queue dropped.
        written = sum(report.size for sender, _ in results for report in list_reports(sender))
        self.traffic += max(sum(guard.sent.values()), written * WIRE_OVERHEAD)
        return [read(session, *outputs) for session, outputs in zip(sessions, results, strict=True)]


def _limit_block_size(size: float) -> int:
    return min(MAX_BLOCK_SIZE, max(_MIN_BLOCK_SIZE, int(size)))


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
    written = round(sum(report.size for report in writes))
    is_truncated = written >= session.size
    reports = list_reports(receiver)
    backlog = None
    if not is_truncated:  # the receiver may have waited for the news that the sender had stopped
        reports = [report for report in reports if report.end <= writes[-1].end]
        backlog = max(0, written - round(sum(report.size for report in reports)))
    else:
        reports = _drop_idle_end(reports, written)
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
        backlog=backlog,
    )


def _drop_idle_end(reports: list[Report], written: int) -> list[Report]:
    """Omit the reports from the one in which everything had arrived. From version 3.16, a sender then idles."""
    totals = accumulate(round(report.size) for report in reports)
    busy = [report for report, total in zip(reports, totals, strict=True) if total < written]
    return busy or reports[:1]


def _read_message(session: Session, sender: Any, receiver: Any) -> FlowRecord:
    """Return what arrived of a message. It is truncated if iperf3 wrote all of it, and so ended the test itself."""
    reports = list_reports(receiver)
    # The receiver's clock starts one delay before the sender's.
    times = [round(max(0.0, report.end - session.rtt / 2), 6) for report in reports]
    totals = accumulate(round(report.size) for report in reports)
    return FlowRecord(
        pair=(session.client.host.name, session.server.host.name),
        num_streams=1,
        mtu=_read_mtu(sender),
        is_truncated=round(sum(report.size for report in list_reports(sender))) >= session.size,
        received=[(0, 0), *zip(times, totals, strict=True)],
        sender=[],
    )


def _describe_test(flows: Sequence[FlowRecord]) -> str:
    sources = ", ".join(dict.fromkeys(flow.pair[0] for flow in flows))
    targets = ", ".join(dict.fromkeys(flow.pair[1] for flow in flows))
    num_streams = sum(flow.num_streams for flow in flows)
    streams = "1 stream" if num_streams == 1 else f"{num_streams} streams"
    return f"{sources} to {targets}, {streams}"
