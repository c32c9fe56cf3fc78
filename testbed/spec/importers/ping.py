"""Conversion of the output of ping (Linux, BSD, macOS, BusyBox and Windows) to a table of RTT and loss."""

from __future__ import annotations

import re
from itertools import groupby
from pathlib import Path
from statistics import median
from typing import Any, NamedTuple

from testbed.spec.importers.json_table import build_table
from testbed.spec.parsing.csv_table import Table
from testbed.spec.parsing.encoding import file_error

MIN_OUTAGE = 3
"""Number of consecutive lost probes that count as an outage rather than as random loss."""
_SEQUENCE_RANGE = 1 << 16
_REPLY = re.compile(r"(?i:bytes|octets|ttl|reply from)\b.*?\w[=<] ?(\d+(?:[.,]\d+)?) ?ms\b")
_NO_REPLY = re.compile(r"timed out|timeout|unreachable|no answer|general failure|transmit failed", re.IGNORECASE)
_SEQUENCE = re.compile(r"(?:seq|icmp_req)[= ](\d{1,5})\b")
_TIMESTAMP = re.compile(r"\[(\d{9,10}\.\d+)\]")
_START = re.compile(r"\b(?:PING6?|Pinging)[ (]")
_SUMMARY = re.compile(r"(\d{1,7}) packets transmitted(?:.*\btime (\d+) ?ms)?")


class _Probe(NamedTuple):
    rtt: float | None = None
    """In milliseconds; None if the probe was lost."""
    sent: float | None = None
    """Unix time, if ping was run with `-D`."""


class _Session:
    """The probes of one invocation of ping, by sequence number."""

    def __init__(self) -> None:
        self.probes: dict[int, _Probe] = {}
        self.num_sent = 0
        self.duration = 0.0
        self._last = 0

    def add(self, line: str) -> None:
        """Process a line of output."""
        if summary := _SUMMARY.search(line):
            self.num_sent, self.duration = int(summary[1]), int(summary[2] or 0) / 1e3
        elif (reply := _REPLY.search(line)) or _NO_REPLY.search(line):
            number = self._last + 1
            if sequence := _SEQUENCE.search(line):  # 16 bits, which wrap around
                wraps = round((self._last - int(sequence[1])) / _SEQUENCE_RANGE) if self.probes else 0
                number = int(sequence[1]) + _SEQUENCE_RANGE * wraps
            self._last = number
            if reply and self.probes.get(number, _Probe()).rtt is None:  # keeps the first of duplicate replies
                rtt, stamp = float(reply[1].replace(",", ".")), _TIMESTAMP.match(line)
                self.probes[number] = _Probe(rtt, float(stamp[1]) - rtt / 1e3 if stamp else None)
            self.probes.setdefault(number, _Probe())

    def list_rtts(self) -> list[float | None]:
        """Return the RTT of every probe, including those that only the summary shows to be lost."""
        first = min(*self.probes, 1) if self.num_sent else min(self.probes)
        last = max(*self.probes, first + self.num_sent - 1)
        return [self.probes.get(number, _Probe()).rtt for number in range(first, last + 1)]

    def estimate_interval(self) -> float | None:
        """Return the seconds between probes, if timestamps or the summary show it."""
        stamps = sorted((number, probe.sent) for number, probe in self.probes.items() if probe.sent is not None)
        if len(stamps) > 1:
            return (stamps[-1][1] - stamps[0][1]) / (stamps[-1][0] - stamps[0][0])
        return self.duration / (self.num_sent - 1) if self.duration and self.num_sent > 1 else None


def is_ping_output(text: str) -> bool:
    """Return whether `text` was printed by ping."""
    start = text[:100_000]
    return bool(("ms" in start and _REPLY.search(start)) or _SUMMARY.search(start))


def convert_ping(path: Path, text: str, interval: float | None = None) -> Table:
    """Return one row per probe, `interval` seconds apart unless the output shows the interval.

    Long runs of lost probes become outages. The other losses become a constant loss probability that is divided
    between the directions.

    Raises:
        SpecError: If there are no replies.
    """
    sessions = [_Session()]
    for line in text.split("\n"):
        if _START.search(line):
            sessions.append(_Session())
        sessions[-1].add(line)
    sessions = [session for session in sessions if session.probes]
    rtts = [rtt for session in sessions for rtt in session.list_rtts()]
    if all(rtt is None for rtt in rtts):
        raise file_error(path, None, "ping output without replies; record it again without -q.")
    estimates = [estimate for session in sessions if (estimate := session.estimate_interval())]
    step = interval or (float(f"{median(estimates):.3g}") if estimates else 1.0)
    assumed = "" if interval or estimates else ' (assumed; set "interval" to change it)'
    notes = [f"ping output: {len(rtts):,} probes, {step:g} s apart{assumed}"]
    if len(sessions) > 1:
        notes.append(f"joined {len(sessions)} runs of ping end to end")
    runs = [(is_lost, len(list(run))) for is_lost, run in groupby(rtt is None for rtt in rtts)]
    is_down = [is_lost and length >= MIN_OUTAGE for is_lost, length in runs for _ in range(length)]
    num_random = rtts.count(None) - sum(is_down)
    loss = 1 - (1 - num_random / is_down.count(False)) ** 0.5
    records: list[dict[str, Any]] = [{"time (s)": round(i * step, 6), "rtt (ms)": rtt} for i, rtt in enumerate(rtts)]
    if None in rtts:
        notes.append(f"lost probes: {sum(is_down):,} in outages, and {num_random:,} as random loss in both directions")
        for record, down in zip(records, is_down, strict=True):
            record["loss (fraction)"] = 1 if down else round(loss, 9)
    return build_table(path, [*records, {"time (s)": round(len(rtts) * step, 6)}], notes)
