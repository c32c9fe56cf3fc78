"""Parallel streams that overflow a queue.

The streams lose different packets, so their windows diverge. Each carries an equal part of a message, which therefore
waits for the stream with the smallest window. The flow model gives all streams the same window, and misses this.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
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
from testbed.spec.engines import ENGINES
from testbed.spec.run import RunSpec

MIN_TRANSFER_FRACTION = 0.25
"""Fraction of a run with messages in flight, from which the streams are checked."""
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
    results = comparison.results
    first_runs = results.done.drop_duplicates("algorithm")[["algorithm", "seed"]].itertuples(index=False, name=None)
    keys = [key for key in first_runs if key in results.specs and _has_competing_streams(results.specs[key])]
    affected = defaultdict(list)
    for run in iter_runs(results, keys):
        if finding := _assess_run(run):
            affected[finding].append(run.key[0])
    for finding, labels in affected.items():
        labels.sort()
        text = f"The parallel streams of {name_algorithms(comparison, *labels)} {finding.text}"
        yield replace(finding, text=text, subject=tuple(labels))


def _has_competing_streams(run: RunSpec) -> bool:
    """Return whether a run has several streams that slow down after a drop, and no random loss to keep them slow."""
    if run.tcp.streams == 1 or run.tcp.congestion == "bbr" or run.algorithm.programs:
        return False
    if ENGINES[run.engine].simulated and not run.sim.slow_start:
        return False
    return not any(channel.loss for channel in run.network.list_channels())


def _assess_run(run: RunView) -> Caveat | None:
    spec = run.spec
    messages = select_inter_host(run.messages, scale=1)
    duration = union_length(messages["sent"], messages["arrived"])
    if messages.empty or duration < MIN_TRANSFER_FRACTION * run.end:
        return None
    sizes = messages["bytes"].groupby([get_hosts(messages["source"]), get_hosts(messages["target"])])
    if ENGINES[spec.engine].simulated and not spec.simulates_packets:
        return _NOT_MODELLED if _may_overflow(run, sizes.max()) else None

    if spec.events or spec.traffic or spec.failures:  # these also cause drops and idle links
        return None
    totals = sizes.sum()
    port, _, busy = find_busiest_port(spec.network, dict(zip(totals.index, totals, strict=True)))
    if port and busy < duration / 2 and run.links["drops"].any():
        return _OBSERVED
    return None


def _may_overflow(run: RunView, largest: pd.Series[int]) -> bool:
    """Return whether the `largest` message between any two hosts can exceed the queue of its bottleneck."""
    tcp = run.spec.tcp
    ports = PortStates(run.spec.network, run.links, pd.DataFrame())
    for (source, target), size in zip(largest.index, largest, strict=True):
        channels = [channel for _, channel in ports.get_path(source, target)]
        rates = {index: channel.rate for index, channel in enumerate(channels) if channel.rate}
        bottleneck = min(rates, key=rates.__getitem__, default=0)
        if bottleneck == 0:  # the host's own port stops the sender instead of dropping packets
            continue
        queue = channels[bottleneck].queue
        if queue and min(size, tcp.streams * compute_max_window(tcp)) > queue:
            return True
    return False
