"""Conversion of the interval reports of iperf (text) and iperf3 (text, `--json` and `--json-stream`) to a table."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from testbed.network.model import FRAME_SIZE, MSS
from testbed.spec.importers.json_table import build_table
from testbed.spec.parsing.csv_table import Table
from testbed.spec.parsing.diagnostics import quote
from testbed.spec.parsing.encoding import file_error

UDP_HEADERS = 42
"""Size of the Ethernet, IPv4 and UDP headers in bytes."""
_REPORT = re.compile(
    r"\[ *(?P<stream>\d+|SUM)\](?:\[(?P<role>[TR]X-[CS])\])? +(?P<start>[\d.]+) *- *(?P<end>[\d.]+) +sec"
    r" +[\d.]+ \w?Bytes +(?P<rate>\d+(?:\.\d+)?) (?P<prefix>[KMGT]?)(?P<unit>bits|Bytes)/sec(?P<rest>.*)"
)
_POWERS = {"": 0, "K": 1, "M": 2, "G": 3, "T": 4}


class _Interval(NamedTuple):
    start: float
    end: float
    goodput: float
    """In bit/s."""
    direction: str = "bandwidth"
    """`up` or `down` in a bidirectional test."""


def is_iperf_text(text: str) -> bool:
    """Return whether `text` contains an interval report."""
    return _REPORT.search(text, 0, 100_000) is not None


def is_iperf_json(documents: Sequence[Any]) -> bool:
    """Return whether JSON documents were written by iperf3."""
    first = documents[0]
    return isinstance(first, dict) and ({"start", "intervals"} <= first.keys() or first.keys() == {"event", "data"})


def convert_iperf_text(path: Path, text: str) -> Table:
    """Convert the text output, using the sums of parallel streams and skipping the final summaries."""
    reports = [match for match in _REPORT.finditer(text) if not re.search("sender|receiver|omitted", match["rest"])]
    reports = [match for match in reports if match["stream"] == "SUM"] or reports
    tests: list[list[_Interval]] = []
    previous: dict[str, _Interval] = {}
    for match in reports:
        power = _POWERS[match["prefix"]]
        rate = float(match["rate"]) * (1000**power if match["unit"] == "bits" else 8 * 1024**power)
        direction = "bandwidth" if not match["role"] else "up" if match["role"] in ("TX-C", "RX-S") else "down"
        interval = _Interval(float(match["start"]), float(match["end"]), rate, direction)
        last = previous.get(direction)
        if last and interval.start < last.end and interval.end >= last.end > last.end - last.start:
            continue  # the summary of iperf 2, which has no label
        if not tests or (last and interval.start < last.end):
            tests.append([])
            previous.clear()
        tests[-1].append(interval)
        previous[direction] = interval
    return _build(path, "iperf output", tests, MSS if "Datagrams" in text else None)


def convert_iperf_json(path: Path, documents: Sequence[Any]) -> Table:
    """Convert the JSON output of one or more tests.

    Raises:
        SpecError: If iperf3 failed before it measured anything, or the structure is unexpected.
    """
    try:
        results = list(_join_events(documents)) if "event" in documents[0] else documents
        tests = [list(_iter_intervals(result["intervals"])) for result in results]
        settings = [result["start"].get("test_start", {}) for result in results]
        datagram = next((int(test.get("blksize", MSS)) for test in settings if test.get("protocol") == "UDP"), None)
    except (KeyError, TypeError, ValueError, AttributeError):
        raise file_error(path, None, 'invalid iperf3 JSON; expected "intervals" with a "sum" each.') from None
    errors = [f"iperf3 reported {quote(result['error'])}" for result in results if "error" in result]
    if errors and not any(tests):
        raise file_error(path, None, f"{errors[0]}; repeat the measurement.")
    return _build(path, "iperf3 JSON", tests, datagram, dict.fromkeys(errors))


def _join_events(events: Iterable[Any]) -> Iterator[dict[str, Any]]:
    """Assemble the results of `--json` from the events of `--json-stream`."""
    result: dict[str, Any] = {"start": {}, "intervals": []}
    for event in events:
        if event["event"] == "start" and result["intervals"]:
            yield result
            result = {"intervals": []}
        if event["event"] == "interval":
            result["intervals"].append(event["data"])
        else:
            result[event["event"]] = event["data"]
    yield result


def _iter_intervals(reports: Iterable[Any]) -> Iterator[_Interval]:
    for report in reports:
        sums = {"sum": "up", "sum_bidir_reverse": "down"} if "sum_bidir_reverse" in report else {"sum": "bandwidth"}
        for key, direction in sums.items():
            if not report[key].get("omitted"):
                start, end, rate = (float(report[key][name]) for name in ("start", "end", "bits_per_second"))
                yield _Interval(start, end, rate, direction)


def _drop_remainder(test: Sequence[_Interval]) -> list[_Interval]:
    """Drop the fraction of an interval that a receiver reports at the end of a test, whose rate is arbitrary."""
    return [item for item in test if item.end - item.start > (test[0].end - test[0].start) / 4]


def _build(
    path: Path, kind: str, tests: Sequence[Sequence[_Interval]], datagram: int | None, notes: Iterable[str] = ()
) -> Table:
    """Build a table of line rates, with the tests in sequence. `datagram` is the UDP payload size, or None for TCP."""
    payload = min(datagram or MSS, FRAME_SIZE - UDP_HEADERS)
    overhead = FRAME_SIZE / MSS if datagram is None else (payload + UDP_HEADERS) / payload
    records: dict[float, dict[str, float]] = {}
    offset = 0.0
    tests = [_drop_remainder(test) for test in tests]
    for test in filter(None, tests):
        for interval in test:
            time = round(offset + interval.start - test[0].start, 6)
            records.setdefault(time, {"time (s)": time})[f"{interval.direction} (bit/s)"] = interval.goodput * overhead
        offset += test[-1].end - test[0].start
    if not records:
        raise file_error(path, None, f"{kind} without interval reports; repeat the measurement with -i 1.")
    rates = [interval.goodput / 1e6 for test in tests for interval in test]
    summary = f"{kind}: goodput of {min(rates):.4g} to {max(rates):.4g} Mbit/s"
    notes = [f"{summary}, plus {overhead - 1:.1%} for headers; its other statistics are ignored", *notes]
    if len(tests) > 1:
        notes.append(f"joined {len(tests)} tests end to end")
    if datagram is not None:
        notes.append("a UDP test shows the rate that was offered or received, which may differ from the capacity")
    return build_table(path, [*records.values(), {"time (s)": round(offset, 6)}], notes)
