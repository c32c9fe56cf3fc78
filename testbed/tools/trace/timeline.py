"""Export of a run in the JSON Trace Event Format used by Perfetto and chrome://tracing.

Sites map to processes, nodes to threads, messages to flow events and ports to counters. Timestamps are microseconds of
virtual time since the start of training. Sizes and rates are at full size, before `workload.scale`.

Flow events are underspecified. Perfetto binds each to the most recently started slice on its thread and treats instant
events as slices, so instant events are placed on separate threads.
"""

import json
import math
from collections.abc import Iterator
from pathlib import Path

import numpy as np
import pandas as pd

from testbed.analysis.bottleneck.port_states import drop_repeated_readings
from testbed.record.json_file import read_json
from testbed.record.results import read_table
from testbed.record.run_dir import RunDir
from testbed.record.tables import MEAN
from testbed.spec.metric import METRICS, Metric
from testbed.spec.run import RunSpec
from testbed.spec.spec_yaml import read_spec_yaml
from testbed.system.atomic_write import replace_atomically
from testbed.tools.trace.format import Tracks, format_event
from testbed.tools.trace.nodes import emit_node_events
from testbed.tools.trace.outages import emit_failure_events

USEC_PER_SEC = 1e6


def write_trace(run_dir: RunDir, path: Path) -> int:
    """Atomically write the trace of a finished run to `path` and return the number of events.

    Raises:
        ValueError: If a result file is corrupt.
        SpecError: If the stored spec is invalid.
        OSError: If a file cannot be read or written.
    """
    spec = run_dir.path / "spec.yaml"
    run = read_spec_yaml(spec.read_text(), str(spec))
    metadata = {"experiment": run.experiment, "algorithm": run.algorithm.label, "seed": run.seed, "engine": run.engine}
    if degraded := read_json(run_dir.path / "fidelity.json").get("degraded"):
        metadata["degraded"] = degraded
    if (scale := _get_scale(run)) != 1:
        metadata["scale"] = f"run at 1/{1 / scale:.4g}; sizes and rates are shown at full size"
    num_events = 0
    with replace_atomically(path) as temp_path, temp_path.open("w") as file:
        file.write(f'{{"displayTimeUnit":"ms","otherData":{json.dumps(metadata)},"traceEvents":[')
        for line in _emit_events(run_dir, run):
            file.write(",\n" if num_events else "\n")
            file.write(line)
            num_events += 1
        file.write("\n]}\n")
    return num_events


def _emit_events(run_dir: RunDir, run: RunSpec) -> Iterator[str]:
    """Yield all events. Metadata events come last but apply to the entire trace."""

    def load(name: str) -> pd.DataFrame:
        frame = _to_microseconds(read_table(run_dir, name).to_pandas(), run.horizon.time)
        return frame if name == "metrics" else _to_full_size(frame, _get_scale(run))

    tracks = Tracks()
    yield from _emit_evaluations(load("metrics"), METRICS[run.horizon.metric], tracks)
    yield from _emit_port_counters(load("links"), tracks)
    yield from _emit_link_changes(load("changes"), tracks)
    if run.failures:
        yield from emit_failure_events(run, load("notes"), tracks)
    yield from emit_node_events(run.network, load("spans"), load("messages"), tracks)
    yield from tracks.metadata


def _get_scale(run: RunSpec) -> float:
    """Return the factor by which a run's messages were scaled. The messages of programs never are."""
    return 1.0 if run.algorithm.programs else run.workload.scale


def _to_full_size(frame: pd.DataFrame, scale: float) -> pd.DataFrame:
    """Divide sizes and rates by `scale`, keeping their data types."""
    if scale == 1:
        return frame
    columns = [name for name in ("bytes", "queue", "rate") if name in frame]
    return frame.assign(**{name: (frame[name] / scale).round().astype(frame[name].dtype) for name in columns})


def _to_microseconds(frame: pd.DataFrame, horizon: float) -> pd.DataFrame:
    """Convert times to integer microseconds, extend open spans to the horizon and drop undelivered messages."""
    if "end" in frame:
        frame["end"] = frame["end"].fillna(horizon)
    if "arrived" in frame:
        frame = frame[frame["arrived"].notna()]
    times = [name for name in ("time", "start", "end", "sent", "arrived") if name in frame]
    return frame.assign(**{name: (frame[name] * USEC_PER_SEC).round().astype("int64") for name in times})


def _emit_evaluations(metrics: pd.DataFrame, metric: Metric, tracks: Tracks) -> Iterator[str]:
    """Yield an instant event per evaluation, and a score counter that excludes individual replicas."""
    pid = tracks.get_pid("evaluated models")
    tid = tracks.add_thread(pid, "evaluations")
    for row in metrics.to_dict("records"):
        time, score = row.pop("time"), float(metric.extract(row))
        name = f"{row['node']}: {metric.name} {metric.format_value(score, 1)}"
        yield format_event("i", name, pid, tid=tid, ts=time, s="t", cat="model", args=row)
        is_replica = not math.isnan(row["distance"]) and row["node"] != MEAN
        if math.isfinite(score) and not is_replica:
            yield format_event("C", "model", pid, ts=time, args={metric.name: score})


def _emit_port_counters(links: pd.DataFrame, tracks: Tracks) -> Iterator[str]:
    """Yield throughput and queue length counters for each port."""
    pid = tracks.get_pid("link ports")
    for port, rows in drop_repeated_readings(links).groupby("port"):
        rates = 8 * np.diff(rows["bytes"]) / np.diff(rows["time"])  # bits per microsecond, which is Mbit/s
        columns = rows["time"].tolist(), [*rates.tolist(), 0.0], rows["queue"].tolist()
        for time, rate, queue in zip(*columns, strict=True):
            yield format_event("C", str(port), pid, ts=time, args={"Mbit/s": round(rate, 6)})
            if not math.isnan(queue):
                yield format_event("C", f"{port} queue", pid, ts=time, args={"kB": queue / 1e3})


def _emit_link_changes(changes: pd.DataFrame, tracks: Tracks) -> Iterator[str]:
    """Yield an instant event per link change. No thread is created if there are none."""
    if changes.empty:
        return
    pid = tracks.get_pid("link ports")
    tid = tracks.add_thread(pid, "changes")
    for row in changes.to_dict("records"):
        time = row.pop("time")
        rate = "" if math.isnan(row["rate"]) else f"{row['rate'] / 1e6:.4g} Mbit/s, "
        name = f"{row['port']}: {rate}{1e3 * row['delay']:.4g} ms, loss {100 * row['loss']:.4g}%"
        yield format_event("i", name, pid, tid=tid, ts=time, s="t", cat="link", args=row)
