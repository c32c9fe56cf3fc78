"""Trace events for nodes: a slice per span and a flow arrow per delivered message."""

import json
from collections.abc import Iterator
from dataclasses import dataclass

import numpy as np
import pandas as pd

from testbed.analysis.measures.failures.outages import get_host
from testbed.network.model import Network
from testbed.tools.trace.format import Tracks, format_event
from testbed.tools.trace.threads import IntArray, Slices, assign_threads, bind_arrows

PEER_PREPOSITIONS = {"send": " to ", "recv": " from "}
BATCH_SIZE = 100_000
"""Number of messages formatted per batch, to bound memory usage."""


@dataclass(frozen=True)
class Endpoints:
    """Send or receive endpoints of messages: process IDs, thread IDs and timestamps in microseconds."""

    pid: IntArray
    tid: IntArray
    time: IntArray

    @classmethod
    def zeros(cls, size: int) -> Endpoints:
        """Allocate zero-filled arrays for `size` messages."""
        return cls(*(np.zeros(size, np.int64) for _ in range(3)))


def emit_node_events(network: Network, spans: pd.DataFrame, messages: pd.DataFrame, tracks: Tracks) -> Iterator[str]:
    """Yield the slices of all nodes in site order, followed by the flow events.

    All times in `spans` and `messages` must be integer microseconds.
    """
    spans = spans[spans["end"] > spans["start"]].sort_values(["start", "end"], kind="stable")
    span_rows = spans.groupby("node").indices
    sent_by, received_by = (messages.groupby(end).indices for end in ("source", "target"))
    sites = {host: site.name for site in network.sites for host in site.hosts}
    order = {host: position for position, host in enumerate(sites)}
    sources, targets = Endpoints.zeros(len(messages)), Endpoints.zeros(len(messages))
    empty = np.empty(0, np.int64)
    for node in sorted(map(str, {*span_rows, *sent_by, *received_by}), key=lambda node: (order[get_host(node)], node)):
        pid = tracks.get_pid(sites[get_host(node)])
        node_spans = spans.iloc[span_rows.get(node, empty)]
        starts, stops, phases = (node_spans[name].to_numpy() for name in ("start", "end", "phase"))
        slices = Slices(starts, stops, phases == "compute", phases == "send")
        thread = assign_threads(slices)
        names = [node, *(f"{node} ({index + 2})" for index in range(thread.max(initial=0)))]
        tids = np.array([tracks.add_thread(pid, name) for name in names])
        yield from _emit_slices(node_spans, pid, tids[thread])
        by_thread = [slices.select(thread == index) for index in range(len(tids))]
        unbound: set[int] = set()
        for ends, by_node, column in ((sources, sent_by, "sent"), (targets, received_by, "arrived")):
            rows = by_node.get(node, empty)
            times = messages[column].to_numpy()[rows]
            indices, ends.time[rows] = bind_arrows(by_thread, times, outgoing=column == "sent")
            ends.pid[rows], ends.tid[rows] = pid, tids[np.maximum(indices, 0)]
            unbound.update(times[indices < 0].tolist())
        for time in sorted(unbound):  # a flow event needs an enclosing slice
            yield format_event("X", "message", pid, tid=int(tids[0]), ts=time, dur=1, cat="message")
    yield from _emit_flows(messages, sources, targets)


def _emit_slices(node_spans: pd.DataFrame, pid: int, tids: IntArray) -> Iterator[str]:
    """Yield a node's slices. There may be millions, so the JSON is built from cached prefixes."""
    prefixes: dict[tuple[str, str], str] = {}
    columns = (node_spans[name].tolist() for name in ("phase", "peer", "start", "end", "bytes"))
    for phase, peer, start, end, size, tid in zip(*columns, tids.tolist(), strict=True):
        if (prefix := prefixes.get((phase, peer))) is None:
            name = json.dumps(phase + (PEER_PREPOSITIONS.get(phase, " ") + peer if peer else ""))
            prefix = (
                f'{{"ph":"X","name":{name},"cat":{json.dumps(phase)},"pid":{pid},"args":{{"peer":{json.dumps(peer)}'
            )
            prefixes[phase, peer] = prefix
        yield f'{prefix},"bytes":{size}}},"tid":{tid},"ts":{start},"dur":{end - start}}}'


def _emit_flows(messages: pd.DataFrame, sources: Endpoints, targets: Endpoints) -> Iterator[str]:
    """Yield a pair of flow start and finish events for each message."""
    for first in range(0, len(messages), BATCH_SIZE):
        batch = slice(first, first + BATCH_SIZE)
        ends = (array[batch].tolist() for side in (sources, targets) for array in (side.pid, side.tid, side.time))
        rows = messages.iloc[batch]
        fields = (rows[name].tolist() for name in ("tag", "version", "bytes"))
        ids = range(first + 1, first + 1 + len(rows))
        records = zip(ids, *fields, *ends, strict=True)
        for index, tag, version, size, src_pid, src_tid, sent, dst_pid, dst_tid, arrived in records:
            args = f'{{"version":{version},"bytes":{size}}}'
            prefix = f'"name":{json.dumps(tag)},"cat":"message","id":{index},"args":{args}'
            yield f'{{"ph":"s",{prefix},"pid":{src_pid},"tid":{src_tid},"ts":{sent}}}'
            yield f'{{"ph":"f","bp":"e",{prefix},"pid":{dst_pid},"tid":{dst_tid},"ts":{max(sent, arrived)}}}'
