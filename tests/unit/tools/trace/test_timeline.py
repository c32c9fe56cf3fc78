"""Tests for trace export: conformance to the Trace Event Format and agreement with the recorded tables."""

import json
from collections import defaultdict
from itertools import pairwise
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
import pytest
from hypothesis import given
from hypothesis import strategies as st
from typer.testing import CliRunner

from testbed.cli import app
from testbed.errors import UserError
from testbed.record.run_dir import RunDir
from testbed.record.tables import write_rows
from testbed.tools.trace.format import Tracks
from testbed.tools.trace.nodes import emit_node_events
from testbed.tools.trace.threads import Slices, assign_threads
from testbed.tools.trace.timeline import write_trace
from tests.support.result_factory import HORIZON, FakeRun, build_star

Event = dict[str, Any]
REQUIRED_FIELDS = {
    "X": {"ts", "dur", "tid"}, "i": {"ts", "s", "tid"}, "C": {"ts", "args"}, "M": {"args"},
    "s": {"ts", "tid", "id", "cat"}, "f": {"ts", "tid", "id", "cat", "bp"},
}  # fmt: skip
"""Fields that the format requires for each event phase, in addition to name, ph and pid."""


def assert_valid_trace(events: list[Event]) -> None:
    slices, flows = defaultdict(list), defaultdict(list)
    for event in events:
        assert {"name", "ph", "pid"} | REQUIRED_FIELDS[event["ph"]] <= event.keys()
        assert event["ph"] == "M" or (type(event["ts"]) is int and event["ts"] >= 0)
        if event["ph"] == "X":
            slices[event["pid"], event["tid"]].append((event["ts"], event["ts"] + event["dur"]))
        elif event["ph"] == "C":
            assert all(isinstance(value, (int, float)) for value in event["args"].values())
        elif event["ph"] in "sf":
            flows[event["cat"], event["name"], event["id"]].append(event)
    for intervals in slices.values():
        assert all(before[1] <= after[0] for before, after in pairwise(sorted(intervals)))
    for first, last in flows.values():  # exactly two
        assert (first["ph"], last["ph"], last["bp"]) == ("s", "f", "e")
        assert first["ts"] <= last["ts"]
        for end in (first, last):
            assert any(start <= end["ts"] < stop for start, stop in slices[end["pid"], end["tid"]])


def export_events(directory: RunDir, path: Path) -> list[Event]:
    count = write_trace(directory, path)
    events: list[Event] = json.loads(path.read_text())["traceEvents"]
    assert count == len(events)
    return events


@pytest.fixture
def run(tmp_path: Path) -> RunDir:
    """Run in which w0 computes for 2 s and sends a message that reaches the waiting server 1 s later."""
    spans = [("w0", "compute", 0.0, 2.0), ("w0", "recv", 2.0, 120.0), ("ps", "recv", 0.0, 3.0)]
    directory = FakeRun("fedavg", 1, [(4.0, 0.5)], [(2.0, 1000)], spans).write(tmp_path)
    link = {"port": "s0>centre", "packets": 1, "drops": 0}
    readings = [(0.0, 0, 0.0), (1.0, 1_250_000, 3000.0), (3.0, 1_500_000, 0.0)]
    rows = [{**link, "time": t, "bytes": size, "queue": queue, "utilisation": None} for t, size, queue in readings]
    write_rows(directory.table_path("links"), "links", rows)
    slow = {"port": "s0>centre", "rate": 5e6, "delay": 0.01, "queue": 30_000, "loss": 0.5, "jitter": 0.0}
    write_rows(directory.table_path("changes"), "changes", [{**slow, "time": 1.5, "discipline": "fifo"}])
    return directory


def test_trace_matches_tables(run: RunDir, tmp_path: Path) -> None:
    events = export_events(run, tmp_path / "trace.json")
    assert_valid_trace(events)
    names = {(e["pid"], e.get("tid")): e["args"]["name"] for e in events if e["ph"] == "M" and "name" in e["args"]}

    def get_track(event: Event) -> tuple[str, str]:
        return names[event["pid"], None], names[event["pid"], event["tid"]]

    slices = {(*get_track(e), e["name"], e["ts"], e["dur"]) for e in events if e["ph"] == "X"}
    assert slices == {
        ("s0", "w0", "compute", 0, 2_000_000),
        ("s0", "w0", "recv", 2_000_000, 118_000_000),
        ("centre", "ps", "recv", 0, 3_000_000),
    }
    # The arrow connects the end of the compute slice to the end of the receive slice.
    arrow = [(*get_track(e), e["ts"]) for e in events if e["ph"] in "sf"]
    assert arrow == [("s0", "w0", 1_999_999), ("centre", "ps", 2_999_999)]
    counters = [(e["name"], e["ts"], e["args"]) for e in events if e["ph"] == "C"]
    # 1.25 MB in 1 s is 10 Mbit/s, and 0.25 MB in 2 s is 1 Mbit/s.
    assert [(ts, args["Mbit/s"]) for name, ts, args in counters if name == "s0>centre"] == [
        (0, 10.0), (1_000_000, 1.0), (3_000_000, 0.0),
    ]  # fmt: skip
    assert ("s0>centre queue", 1_000_000, {"kB": 3.0}) in counters
    assert ("model", 4_000_000, {"accuracy": 0.5}) in counters
    assert [(e["name"], e["ts"]) for e in events if e["ph"] == "i"] == [
        ("ps: accuracy 50.0%", 4_000_000), ("s0>centre: 5 Mbit/s, 10 ms, loss 50%", 1_500_000),
    ]  # fmt: skip


def test_adds_placeholder_slices_for_unbound_arrows(tmp_path: Path) -> None:
    directory = FakeRun("fedavg", 1, [(4.0, 0.5)], [(2.0, 1000), (2.0, 1000)]).write(tmp_path)
    events = export_events(directory, tmp_path / "trace.json")
    assert_valid_trace(events)
    assert [(e["ts"], e["dur"]) for e in events if e["ph"] == "X"] == [(2_000_000, 1), (3_000_000, 1)]


def test_uses_minimum_number_of_threads() -> None:
    # One long compute slice and three messages, at most two of which overlap.
    starts, ends = np.array([0, 0, 5, 10]), np.array([100, 10, 20, 30])
    computes = np.array([True, False, False, False])
    assert assign_threads(Slices(starts, ends, computes, ~computes)).tolist() == [0, 1, 2, 1]


times = st.integers(0, 30)
spans = st.tuples(st.sampled_from(["w0", "w1", "ps"]), st.sampled_from(["compute", "send", "recv"]), times, times)
messages = st.tuples(st.sampled_from([("w0", "ps"), ("ps", "w1"), ("w1", "w0")]), times, st.integers(1, 9))


@pytest.mark.exhaustive
@given(st.lists(spans, max_size=12), st.lists(messages, max_size=8))
def test_random_activity_yields_valid_trace(
    span_rows: list[tuple[str, str, int, int]], message_rows: list[tuple[tuple[str, str], int, int]]
) -> None:
    spans = pd.DataFrame(
        [(node, phase, "", start, start + length, 0) for node, phase, start, length in span_rows],
        columns=["node", "phase", "peer", "start", "end", "bytes"],
    ).astype({"start": "int64", "end": "int64"})
    messages = pd.DataFrame(
        [(*ends, "g", 1, 10, sent, sent + duration) for ends, sent, duration in message_rows],
        columns=["source", "target", "tag", "version", "bytes", "sent", "arrived"],
    ).astype({"sent": "int64", "arrived": "int64"})
    events = [json.loads(line) for line in emit_node_events(build_star(), spans, messages, Tracks())]
    assert_valid_trace(events)
    assert sum(event["ph"] == "s" for event in events) == len(message_rows)


def test_command_selects_run_or_reports_error(run: RunDir, tmp_path: Path) -> None:
    FakeRun("ssgd", 7, [(HORIZON, 0.5)]).write(tmp_path)
    (tmp_path / "study.yaml").write_text("name: demo\n")

    def trace(*arguments: str) -> Any:
        argv = ["trace", "--results", str(tmp_path), "--output", str(tmp_path / "t.json"), *arguments]
        return CliRunner().invoke(app, argv).exception

    assert trace(str(tmp_path / "study.yaml"), "--algorithm", "ssgd") is None
    metadata = json.loads((tmp_path / "t.json").read_text())["otherData"]
    assert (metadata["algorithm"], metadata["seed"]) == ("ssgd", 7)
    (tmp_path / "t.json").unlink()
    assert f"{tmp_path / 'demo-sim'} contains no" in str(trace(str(tmp_path / "study.yaml"), "--engine", "sim"))
    (tmp_path / "copy (1).yaml").write_text("")
    assert f"{tmp_path / 'copy-1'} contains no" in str(trace(str(tmp_path / "copy (1).yaml")))
    for arguments, hint in {
        (str(tmp_path / "demo"), "--algorithm", "sgd"): 'did you mean "ssgd"?',
        (str(tmp_path / "demo"), "--seed", "3"): "use one of 1, 7",
        (str(tmp_path),): f"try {tmp_path / 'demo'}",
        (str(tmp_path / "demo"), "--output", "x" * 300): "name too long",
    }.items():
        error = trace(*arguments)
        assert isinstance(error, UserError) and hint in str(error)
    run.table_path("spans").write_bytes(b"PAR1")
    assert "spans" in str(trace(str(run.path)))
    assert not (tmp_path / "t.json").exists()
