"""TCP connections that overflow a queue together.

Parallel streams lose different packets, so their windows diverge. Each carries an equal part of a message, which
therefore waits for the one with the smallest window. The flow model gives all streams the same window, and misses this.

Connections that keep their windows while idle start each message with a burst. The flow model gives the whole queue to
the first burst, and starves the other connections.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator
from dataclasses import replace

import pandas as pd

from testbed.analysis.bottleneck.port_states import PortStates
from testbed.analysis.checks.checked import Checked, name_algorithms
from testbed.analysis.measures.failures.outages import RunView, iter_runs
from testbed.analysis.measures.network_bytes import get_hosts, select_inter_host
from testbed.analysis.measures.time_intervals import union_length
from testbed.network.busiest_port import find_busiest_port
from testbed.network.sysctl import compute_max_window
from testbed.record.caveat import Caveat
from testbed.record.results import Results
from testbed.spec.engines import ENGINES
from testbed.spec.run import RunSpec

MIN_TRANSFER_FRACTION = 0.25
"""Fraction of a run with messages in flight, from which the streams are checked."""
MAX_QUEUES_PER_MESSAGE = 20
"""Size of a message, in queues, from which a starved connection has time to recover."""
MIN_STARVING_QUEUE = 500_000
"""Queue size in bytes below which a starved connection regains its window within a few round trips."""
_OBSERVED = Caveat(
    "queue",
    "warning",
    "overflowed a queue, and the links were mostly idle during transfers. A message waits for its slowest stream",
    action="compare with fewer tcp.streams, or enlarge the links' queue",
)
_NOT_MODELLED = Caveat(
    "queue",
    "warning",
    "can overflow a queue. Transfers can then take twice as long as in the flow model",
    action='confirm with "sim: {model: packet}", whose cost grows with the payload',
)


def check_streams(comparison: Checked) -> Iterator[Caveat]:
    """Find algorithms whose first seed is slowed by drops among its streams, or would be outside the flow model."""
    affected = defaultdict(list)
    for run in _iter_first_runs(comparison.results, _has_competing_streams):
        if finding := _assess_run(run):
            affected[finding].append(run.key[0])
    for finding, labels in affected.items():
        labels.sort()
        text = f"The parallel streams of {name_algorithms(comparison, *labels)} {finding.text}"
        yield replace(finding, text=text, subject=tuple(labels))


def check_shared_queues(comparison: Checked) -> Iterator[Caveat]:
    """Find algorithms with a connection that the flow model may starve."""
    runs = _iter_first_runs(comparison.results, _has_bursty_flows)
    if labels := sorted(run.key[0] for run in runs if _has_competing_bursts(run)):
        text = (
            f"Several connections of {name_algorithms(comparison, *labels)} can overflow the same queue. "
            "The flow model can then make transfers over twice as slow as in emulation"
        )
        yield Caveat("queue", "warning", text, tuple(labels), 'use "sim: {model: packet}"')


def _iter_first_runs(results: Results, predicate: Callable[[RunSpec], bool]) -> Iterator[RunView]:
    keys = results.done.drop_duplicates("algorithm")[["algorithm", "seed"]].itertuples(index=False, name=None)
    return iter_runs(results, [key for key in keys if key in results.specs and predicate(results.specs[key])])


def _has_competing_streams(run: RunSpec) -> bool:
    return run.tcp.streams > 1 and _is_limited_by_drops(run)


def _has_bursty_flows(run: RunSpec) -> bool:
    if run.tcp.slow_start_after_idle or run.tcp.streams > 1:  # streams have their own warning
        return False
    return _uses_flow_model(run) and _is_limited_by_drops(run)


def _uses_flow_model(run: RunSpec) -> bool:
    return ENGINES[run.engine].simulated and not run.simulates_packets


def _is_limited_by_drops(run: RunSpec) -> bool:
    """Return whether a run's connections slow down after a drop, and have no random loss to keep them slow."""
    if run.tcp.congestion == "bbr" or run.algorithm.programs:
        return False
    if ENGINES[run.engine].simulated and not run.sim.slow_start:
        return False
    return not any(channel.loss for channel in run.network.list_channels())


def _assess_run(run: RunView) -> Caveat | None:
    spec = run.spec
    messages = select_inter_host(run.messages, scale=1)
    if not _takes_long(run, messages):
        return None
    if _uses_flow_model(spec):
        return _NOT_MODELLED if _list_overflows(run, messages) else None

    if spec.events or spec.traffic or spec.failures:  # these also cause drops and idle links
        return None
    totals = messages["bytes"].groupby([get_hosts(messages["source"]), get_hosts(messages["target"])]).sum()
    port, _, busy = find_busiest_port(spec.network, dict(zip(totals.index, totals, strict=True)))
    if port and busy < union_length(messages["sent"], messages["arrived"]) / 2 and run.links["drops"].any():
        return _OBSERVED
    return None


def _has_competing_bursts(run: RunView) -> bool:
    """Return whether transfers take much of the run, and several pairs of hosts can each fill the same queue."""
    messages = select_inter_host(run.messages, scale=1)
    if not _takes_long(run, messages):
        return False
    ports = [
        port
        for port, queue, size in _list_overflows(run, messages)
        if queue >= MIN_STARVING_QUEUE and size < MAX_QUEUES_PER_MESSAGE * queue
    ]
    return len(set(ports)) < len(ports)


def _takes_long(run: RunView, messages: pd.DataFrame) -> bool:
    return not messages.empty and union_length(messages["sent"], messages["arrived"]) >= MIN_TRANSFER_FRACTION * run.end


def _list_overflows(run: RunView, messages: pd.DataFrame) -> list[tuple[str, int, float]]:
    """For each pair of hosts that can overflow its bottleneck, return the port, its queue and the largest message."""
    tcp = run.spec.tcp
    ports = PortStates(run.spec.network, run.links, pd.DataFrame())
    largest = messages["bytes"].groupby([get_hosts(messages["source"]), get_hosts(messages["target"])]).max()
    overflows = []
    for (source, target), size in zip(largest.index, largest, strict=True):
        path = ports.get_path(source, target)
        rates = {index: channel.rate for index, (_, channel) in enumerate(path) if channel.rate}
        bottleneck = min(rates, key=rates.__getitem__, default=0)
        if bottleneck == 0:  # the host's own port stops the sender instead of dropping packets
            continue
        port, channel = path[bottleneck]
        if channel.queue and min(size, tcp.streams * compute_max_window(tcp)) > channel.queue:
            overflows.append((port, channel.queue, size))
    return overflows
