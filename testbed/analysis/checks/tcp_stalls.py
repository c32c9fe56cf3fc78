"""The warning about TCP connections that stall."""

from collections.abc import Iterator

import pandas as pd

from testbed.analysis.bottleneck.port_states import PortStates
from testbed.analysis.bottleneck.tcp_stalls import describe_tcp_stall
from testbed.analysis.checks.checked import Checked
from testbed.analysis.measures.failures.outages import RunView, iter_runs
from testbed.listing import format_count
from testbed.record.caveat import Caveat

LARGE_QUEUE = 3
"""Bandwidth-delay products from which a queue is too large for a larger one to be advised."""


def check_tcp_stalls(comparison: Checked) -> Iterator[Caveat]:
    """Name the connection and the seed of the worst stall, and count the other runs that have one."""
    by_label = comparison.tcp_stalls
    stalls = sorted(((stall, label) for label in by_label for stall in by_label[label]), reverse=True)
    if not stalls:
        return
    lines = [describe_tcp_stall(comparison.display_names[label], stall) for stall, label in stalls]
    text = lines[0]
    details: tuple[str, ...] = ()
    if len(lines) > 1:
        text += f", and TCP also stalls in {format_count(len(lines) - 1, 'other run')}"
        details = tuple(lines)
    worst, label = stalls[0]
    (run,) = iter_runs(comparison.results, [(label, worst.seed)])
    action = _suggest_comparison(run, worst.source, worst.target)
    yield Caveat("tcp stall", "warning", text, tuple(by_label), action, details)


def _suggest_comparison(run: RunView, source: str, target: str) -> str:
    """Advise larger queues if a link between two hosts dropped packets, and otherwise more streams."""
    ports = PortStates(run.spec.network, run.links, pd.DataFrame())
    dropping = {port for port, _ in ports.get_path(source, target) if ports.get_drop_fraction(port)}
    for link in run.spec.network.links:
        bdp = (link.forward.rate or 0.0) * link.rtt / 8
        is_large = (link.forward.queue or 0) > LARGE_QUEUE * bdp
        if dropping.intersection(link.ports) and not is_large:
            return "try larger queues with --set relax.queues=4 --name large-queues"
    if run.spec.tcp.streams == 1:
        return "try parallel connections with --set network.tcp.streams=4 --name four-streams"
    return "add seeds to see how often this happens"
