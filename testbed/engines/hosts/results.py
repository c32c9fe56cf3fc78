"""The tables of a run on real hosts, and the record of what was observed about them in `fidelity.json`.

Each host compares its clock with that of rank 0 before and after a run, and its records are corrected for any drift.
The error is at most half the RTT.
"""

import json
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from itertools import combinations, pairwise
from pathlib import Path
from typing import Any

import numpy as np

from testbed.engines.hosts.coordinator import Member
from testbed.engines.hosts.node import COUNTS_TABLE
from testbed.engines.site_records import record_sites
from testbed.listing import join_truncated
from testbed.network.model import Channel, Link, Network, Site, Tcp
from testbed.network.routes import find_site_paths, get_channels
from testbed.record.evaluations import Evaluations
from testbed.record.run_dir import RunDir
from testbed.record.tables import TABLES, find_parts, write_rows
from testbed.spec.run import SILENT, Failure, RunSpec
from testbed.spec.serialisation import serialise
from testbed.system.atomic_write import write_atomically
from testbed.workload.partition.class_counts import count_classes

MAX_UPLOAD_SHARE = 0.05
"""Fraction of a link that records and models may take during training without a warning."""
CLOCK_TOLERANCE = 0.005
"""Seconds by which a message may seem to arrive before it was sent without a warning."""
_CLOCK_OWNERS = {
    "spans": {"start": "node", "end": "node"},
    "messages": {"sent": "source", "arrived": "target"},
    "notes": {"time": "node"},
}
"""For each column of times, the column that names the node whose clock was read."""

Row = dict[str, Any]


@dataclass
class Observations:
    """What rank 0 has learnt about the hosts during a run."""

    members: Sequence[Member]
    hosts: Mapping[str, str]
    """The host of each node."""
    summaries: dict[str, Row] = field(default_factory=dict)
    """The clock measurements and the uploaded bytes of each host that has finished."""
    losses: dict[str, float] = field(default_factory=dict)
    """Time at which each lost host was last heard."""
    degraded: list[str] = field(default_factory=list)
    interval: float | None = None
    """Seconds between the evaluated models, if the hosts have kept fewer than the specification asks for."""

    def get_drift(self, host: str) -> float:
        """Return the seconds that a host's clock gains per second, or 0 if the measurements cannot show any."""
        if not self.summaries.get(host):
            return 0.0
        before, after = self.summaries[host]["clock"]
        change = after["offset"] - before["offset"]
        if abs(change) <= before["bound"] + after["bound"]:
            return 0.0
        return float(change / (after["time"] - before["time"]))


def write_tables(run: RunSpec, run_dir: RunDir, evaluations: Evaluations, observed: Observations) -> None:
    """Write all tables, with the times of every host on the clock of rank 0."""
    drifts = {node: observed.get_drift(host) for node, host in observed.hosts.items()}
    _set_sample_counts(run, run_dir, evaluations.metrics, drifts)
    tables = {**evaluations.tables, "classes": count_classes(run)}
    for table in TABLES:
        if table in tables:
            write_rows(run_dir.table_path(table), table, tables[table], run.workload.metric_names)
        else:
            write_rows(run_dir.table_path(table), table, _read_table(run_dir, table, drifts))
    record_sites(run, run_dir.path, evaluations)
    if (error := _find_clock_error(run_dir)) > CLOCK_TOLERANCE:
        text = f"the hosts' clocks were at least {1000 * error:.0f} ms apart, so the times of messages are inexact"
        observed.degraded.append(text)


def _read_rows(path: Path) -> Iterator[Row]:
    """Yield the rows of a file, if it exists. That of a lost host may end within a row."""
    with suppress(FileNotFoundError), path.open("rb") as file:
        yield from (json.loads(line) for line in file if line.endswith(b"\n"))


def _read_table(run_dir: RunDir, table: str, drifts: Mapping[str, float]) -> Iterator[Row]:
    for part in find_parts(run_dir.path, table):
        for row in _read_rows(part):
            for column, owner in _CLOCK_OWNERS.get(table, {}).items():
                row[column] *= 1 - drifts[row[owner]]
            yield row


def _set_sample_counts(run: RunSpec, run_dir: RunDir, metrics: Sequence[Row], drifts: Mapping[str, float]) -> None:
    """Set the samples of all workers at the time of each evaluation, which no single node knew."""
    times = [row["time"] for row in metrics]
    totals = np.zeros(len(metrics), np.int64)
    for worker in run.network.workers:
        rows = list(_read_rows(run_dir.records_dir / f"{worker}-{COUNTS_TABLE}.jsonl"))
        step_times = [row["time"] * (1 - drifts[worker]) for row in rows]
        counts = np.array([0, *(row["samples"] for row in rows)])
        totals += counts[np.searchsorted(step_times, times, side="right")]
    for row, total in zip(metrics, totals.tolist(), strict=True):
        row["samples"] = total


def _find_clock_error(run_dir: RunDir) -> float:
    """Return the most seconds by which a message seems to have arrived before it was sent."""
    import pyarrow.parquet as pq

    table = pq.read_table(run_dir.table_path("messages"), columns=["sent", "arrived"], partitioning=None)
    return float(np.max(table["sent"].to_numpy() - table["arrived"].to_numpy(), initial=0.0))


def write_observations(run: RunSpec, run_dir: RunDir, observed: Observations, duration: float) -> None:
    """Write `fidelity.json`. The analysis uses its `observed` settings in place of the file's."""
    uploaded = {host: summary["uploaded"] for host, summary in observed.summaries.items()}
    first = observed.members[0].host
    share, sources = find_upload_share(run.network, first, uploaded, duration)
    if share > MAX_UPLOAD_SHARE:
        action = "increase horizon.evaluate_every, or remove until_target"
        if not run.stops_at_target:
            action = "use longer steps"
        text = f"uploads from {join_truncated(sources)} to rank 0 took {share:.0%} of a link during training; {action}"
        observed.degraded.append(text)

    hosts = {}
    for member in observed.members:
        hosts[member.host] = {
            "rank": member.rank,
            "hostname": member.profile.hostname,
            "address": member.link.remote_address,
            "device": member.profile.device,
            "rtts": member.rtts,
            **observed.summaries.get(member.host, {}),
        }
    rtts = {member.host: member.rtts for member in observed.members}
    machines = tuple(dict.fromkeys(member.profile.hostname for member in observed.members))
    restarts_slowly = any(member.tcp.get("slow_start_after_idle", True) for member in observed.members)
    failures = [Failure(host, time, kind=SILENT) for host, time in observed.losses.items() if time < duration]
    settings = {
        "network": serialise(build_measured_network(run.network, machines, rtts)),
        "tcp": serialise(Tcp(run.tcp.congestion, restarts_slowly, streams=run.tcp.streams)),
        "failures": serialise(sorted(failures, key=lambda failure: failure.time)),
    }
    if observed.interval is not None:
        settings["evaluate_every"] = observed.interval
    record = {"degraded": observed.degraded, "hosts": hosts, "upload_share": share, "observed": settings}
    write_atomically(run_dir.path / "fidelity.json", json.dumps(record, indent=1) + "\n")


def find_upload_share(
    network: Network, target: str, uploaded: Mapping[str, int], duration: float
) -> tuple[float, list[str]]:
    """Return the largest fraction of a link in the file that uploads have taken, and the hosts that sent them."""
    shares: dict[tuple[str, str], float] = defaultdict(float)
    sources: dict[tuple[str, str], list[str]] = {}
    for host, size in uploaded.items():
        if host == target:
            continue
        sites = find_site_paths(network)[network.get_site(host).name][network.get_site(target).name]
        hops = pairwise([host, *sites, target])
        for hop, channel in zip(hops, get_channels(network, host, target), strict=True):
            if channel.rate:
                shares[hop] += 8 * size * channel.overhead / (channel.rate * duration)
                sources.setdefault(hop, []).append(host)
    if not shares:
        return 0.0, []
    busiest = max(shares, key=shares.__getitem__)
    return shares[busiest], sorted(sources[busiest])


def build_measured_network(
    network: Network, machines: tuple[str, ...], rtts: Mapping[str, Mapping[str, float]]
) -> Network:
    """Return a mesh of the file's sites with the measured round-trip times, and without any bandwidth."""

    def find_rtt(sources: Sequence[str], targets: Sequence[str]) -> float:
        values = [rtts[source][target] for source in sources for target in targets if source != target]
        return float(np.median(values)) if values else 0.0

    sites = []
    for site in network.sites:
        if hosts := tuple(host for host in site.hosts if host in rtts):
            sites.append(Site(site.name, hosts, Channel(delay=find_rtt(hosts, hosts) / 4)))
    links = []
    for a, b in combinations(sites, 2):
        delay = max(0.0, find_rtt(a.hosts, b.hosts) / 2 - a.lan.delay - b.lan.delay)
        links.append(Link(a.name, b.name, Channel(delay=delay), Channel(delay=delay)))
    mesh = Network(network.name, tuple(sites), tuple(links), network.workers, network.server, network.roles)
    return replace(mesh, routes="fewest-links", machines=machines)
