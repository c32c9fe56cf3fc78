"""One run as a timeline for Perfetto and chrome://tracing, in their Trace Event Format (JSON).

A process for every site with a thread for every node, an arrow for every message, counters for every port. Times are
microseconds of virtual time since training began.

The format's specification says little about arrows (flow events). Perfetto's importer binds each to the slice that
began last on its thread, and counts instant events as slices, so instant events get threads of their own here.
"""

from __future__ import annotations

import json
import math
from collections.abc import Iterator
from pathlib import Path

import numpy as np
import pandas as pd

from testbed.analysis.trace.format import Tracks, event
from testbed.analysis.trace.nodes import nodes
from testbed.atomic_write import replacing
from testbed.record.json_file import read_json
from testbed.record.results import read_table
from testbed.record.run_dir import RunFolder
from testbed.record.tables import MEAN
from testbed.spec.metric import METRICS, Metric
from testbed.spec.run import RunSpec
from testbed.spec.spec_yaml import read_spec_yaml

MICRO = 1e6


def write_trace(folder: RunFolder, path: Path) -> int:
    """Write a finished run's timeline to `path`; return its number of events.

    The file is written atomically. ValueError, SpecError or OSError where a file of the run is damaged.
    """
    spec = folder.path / "spec.yaml"
    run = read_spec_yaml(spec.read_text(), str(spec))
    about = {"experiment": run.experiment, "algorithm": run.algorithm.label, "seed": run.seed, "engine": run.engine}
    if degraded := read_json(folder.path / "fidelity.json").get("degraded"):
        about["degraded"] = degraded
    written = 0
    with replacing(path) as unfinished, unfinished.open("w") as file:
        file.write(f'{{"displayTimeUnit":"ms","otherData":{json.dumps(about)},"traceEvents":[')
        for line in _events(folder, run):
            file.write(",\n" if written else "\n")
            file.write(line)
            written += 1
        file.write("\n]}\n")
    return written


def _events(folder: RunFolder, run: RunSpec) -> Iterator[str]:
    """Yield all events. Those that name processes and threads come last, but hold for the whole trace."""

    def table(name: str) -> pd.DataFrame:
        return _in_micros(read_table(folder, name).to_pandas(), run.horizon.time)

    tracks = Tracks()
    yield from _models(table("metrics"), METRICS[run.horizon.metric], tracks)
    yield from _ports(table("links"), tracks)
    yield from _changes(table("changes"), tracks)
    yield from nodes(run.network, table("spans"), table("messages"), tracks)
    yield from tracks.names


def _in_micros(frame: pd.DataFrame, horizon: float) -> pd.DataFrame:
    """Convert times to whole microseconds. Spans without an end last until the horizon; messages that never arrived are
    dropped.
    """
    if "end" in frame:
        frame["end"] = frame["end"].fillna(horizon)
    if "arrived" in frame:
        frame = frame[frame["arrived"].notna()]
    times = [name for name in ("time", "start", "end", "sent", "arrived") if name in frame]
    return frame.assign(**{name: (frame[name] * MICRO).round().astype("int64") for name in times})


def _models(metrics: pd.DataFrame, metric: Metric, tracks: Tracks) -> Iterator[str]:
    """Yield an event for every evaluated model, and a counter for the score of the run's own."""
    pid = tracks.process("evaluated models")
    tid = tracks.thread(pid, "each")
    for row in metrics.to_dict("records"):
        when, score = row.pop("time"), float(metric.of(row))
        name = f"{row['node']}: {metric.name} {metric.shown(score, 1)}"
        yield event("i", name, pid, tid=tid, ts=when, s="t", cat="model", args=row)
        replica = not math.isnan(row["distance"]) and row["node"] != MEAN
        if math.isfinite(score) and not replica:
            yield event("C", "model", pid, ts=when, args={metric.name: score})


def _ports(links: pd.DataFrame, tracks: Tracks) -> Iterator[str]:
    """Yield each port's rate until its next reading, and the length of its queue."""
    pid = tracks.process("ports of links")
    for port, rows in links.groupby("port"):
        rates = 8 * np.diff(rows["bytes"]) / np.diff(rows["time"])  # bits per microsecond, which is Mbit/s
        columns = rows["time"].tolist(), [*rates.tolist(), 0.0], rows["queue"].tolist()
        for when, rate, queue in zip(*columns, strict=True):
            yield event("C", str(port), pid, ts=when, args={"Mbit/s": round(rate, 6)})
            if not math.isnan(queue):
                yield event("C", f"{port} queue", pid, ts=when, args={"kB": queue / 1e3})


def _changes(changes: pd.DataFrame, tracks: Tracks) -> Iterator[str]:
    """Yield changes of links, on a thread that exists only if there are any."""
    if changes.empty:
        return
    pid = tracks.process("ports of links")
    tid = tracks.thread(pid, "changes")
    for row in changes.to_dict("records"):
        when = row.pop("time")
        rate = "" if math.isnan(row["rate"]) else f"{row['rate'] / 1e6:.4g} Mbit/s, "
        name = f"{row['port']}: {rate}{1e3 * row['delay']:.4g} ms, loss {100 * row['loss']:.4g} %"
        yield event("i", name, pid, tid=tid, ts=when, s="t", cat="link", args=row)
