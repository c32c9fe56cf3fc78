"""Tests that iperf logs give the link's rate and outages, whichever end wrote them."""

import json
from collections.abc import Sequence
from pathlib import Path

import pytest

from testbed.spec.importers.traces.bandwidth_trace import load_trace
from testbed.spec.parsing.diagnostics import SpecError
from testbed.spec.parsing.traces import LinkTrace

CLIENT3, SERVER3 = "Connecting to host lima, port 5201\n", "Accepted connection from 192.0.2.2, port 40000\n"
CLIENT2, SERVER2 = "Client connecting to lima, TCP port 5001\n", "Server listening on TCP port 5001\n"
STEADY = [2.0] * 20
"""Without the receiver's total, a sender's log gives 40 Mbit in the 19 s after the first, or 5% too much."""


def simulate_writes(link: Sequence[float], buffer: float = 24) -> list[float]:
    """Return the Mbit that a sender writes in each second, if it refills its buffer whenever a third is free."""
    writes, free = [], buffer
    for rate in link:
        free += rate
        writes.append(free // (buffer / 3) * (buffer / 3))
        free -= writes[-1]
    return writes


def format_line(start: float, end: float, mbps: float, rest: str = "", stream: str = "[  5]") -> str:
    return f"{stream} {start:.2f}-{end:.2f} sec  {mbps * (end - start) / 8:.2f} MBytes  {mbps} Mbits/sec  {rest}\n"


def format_text(rates: Sequence[float], rest: str = "", stream: str = "[  5]") -> str:
    return "".join(format_line(time, time + 1, rate, rest, stream) for time, rate in enumerate(rates))


def make_result(rates: Sequence[float], is_sender: bool, cwnds: Sequence[int] = (), **keys: object) -> dict:
    intervals = [
        {
            "streams": [{"snd_cwnd": cwnds[time]}] if cwnds else [],
            "sum": {"start": time, "end": time + 1, "bits_per_second": rate * 1e6, "sender": is_sender},
        }
        for time, rate in enumerate(rates)
    ]
    return {"start": {}, "intervals": intervals, **keys}


def load(root: Path, log: str | dict) -> LinkTrace:
    (root / "log").write_text(log if isinstance(log, str) else json.dumps(log))
    return load_trace(root / "log")


def sample(trace: LinkTrace, direction: str = "", overhead: float = 1514 / 1448) -> list[float]:
    """Return the goodput in each second, in Mbit/s."""
    steps = trace.series[direction] if direction else trace.steps
    rates = ([rate for start, rate in steps if start <= time][-1] for time in range(round(steps[-1][0])))
    return [rate / overhead / 1e6 for rate in rates]


WRITES = simulate_writes(STEADY)
SUMMARY = format_line(0, 20, sum(WRITES) / 20, "0  sender") + format_line(0, 20, 2, "receiver")


@pytest.mark.parametrize(
    "log",
    [
        make_result(WRITES, True, end={"sum_received": {"start": 0, "end": 20, "bits_per_second": 2e6}}),
        make_result(WRITES, True, end={"sum_received": {"start": 0, "end": 20, "bits_per_second": 0}}),
        "".join(json.dumps({"event": "interval", "data": i}) + "\n" for i in make_result(WRITES, True)["intervals"])
        + '{"event": "interval", "da',
        CLIENT3 + format_text(WRITES) + SUMMARY,
        format_text(WRITES) + SUMMARY,
        format_text(WRITES, "0  64.0 KBytes"),
        SERVER3 + format_text(WRITES) + format_line(0, 20, sum(WRITES) / 20, "sender"),
        CLIENT3 + "".join(format_text([w / 2 for w in WRITES], stream=s) for s in ("[  5]", "[  7]")),
        CLIENT2 + format_text(WRITES) + format_line(0, 20, sum(WRITES) / 20),
        CLIENT2 + format_text(WRITES) + format_line(20, sum(WRITES) / 2, 0) + format_line(0, sum(WRITES) / 2, 2),
    ],
    ids=[
        "json",
        "interrupted",
        "stream cut off",
        "text",
        "no banner",
        "excerpt",
        "server -R",
        "-P",
        "iperf 2",
        "drain",
    ],
)
def test_sender_on_a_steady_link(tmp_path: Path, log: str | dict) -> None:
    assert WRITES[:5] == [24, 0, 0, 8, 0]
    trace = load(tmp_path, log)
    assert sample(trace) == pytest.approx(STEADY, rel=0.06)
    assert any("a sender reports writes to its socket buffer" in note for note in trace.notes)


@pytest.mark.parametrize(
    "link", [[5.0] * 30, [40.0] * 15 + [10.0] * 15, [90.0] * 9 + [0.0] + [90.0] * 9, [20.0] * 12 + [0.0] * 5]
)
def test_changes_and_outages_survive_in_a_senders_log(tmp_path: Path, link: list[float]) -> None:
    trace = load(tmp_path, make_result(simulate_writes(link), True))
    assert sample(trace) == pytest.approx(link, rel=0.1)


def test_timeouts_locate_an_outage_within_a_pause(tmp_path: Path) -> None:
    link = [2.0] * 9 + [0.0] * 3 + [2.0] * 11
    trace = load(tmp_path, make_result(simulate_writes(link), True, [40_000 if rate else 1448 for rate in link]))
    assert sample(trace) == pytest.approx(link, rel=0.06)


def test_sender_that_only_filled_its_buffer(tmp_path: Path) -> None:
    with pytest.raises(SpecError, match="only how its socket buffer filled; import the receiver's log"):
        load(tmp_path, make_result([24, 0, 0], True))


RECEIVED = [8.0, 0.0, 8.0, 0.0, 0.0, 3.0]


@pytest.mark.parametrize(
    "log",
    [
        make_result(RECEIVED, False),
        make_result(WRITES[:6], True, server_output_json=make_result(RECEIVED, False)),
        make_result(WRITES[:6], True, server_output_text=SERVER3 + format_text(RECEIVED)),
        CLIENT3 + format_text(WRITES[:6]) + "Server output:\n" + SERVER3 + format_text(RECEIVED),
        SERVER3 + format_text(RECEIVED) + format_line(5, 6, 3) + format_line(0, 6, 19 / 6, "receiver"),
        CLIENT3 + "Reverse mode, remote host lima is sending\n" + format_text(RECEIVED),
        CLIENT2 + format_text(RECEIVED, stream="[ *1]"),
        SERVER2 + format_text(RECEIVED),
    ],
    ids=["json", "server's json", "server's text", "server output", "interrupted", "-R", "iperf 2 -R", "iperf 2"],
)
def test_receiver_is_exact(tmp_path: Path, log: str | dict) -> None:
    assert sample(load(tmp_path, log)) == pytest.approx(RECEIVED)


@pytest.mark.parametrize("streams", [("[  5][TX-C]", "[  7][RX-C]"), ("[  1]", "[ *1]")])
def test_bidirectional_test_has_one_sender(tmp_path: Path, streams: tuple[str, str]) -> None:
    down = [9.0] * 10 + [0.0] + [9.0] * 9
    trace = load(tmp_path, CLIENT2 + format_text(WRITES, "", streams[0]) + format_text(down, "", streams[1]))
    assert (sample(trace, "up"), sample(trace, "down")) == (pytest.approx(STEADY, rel=0.06), pytest.approx(down))


@pytest.mark.parametrize(
    "summary",
    [
        format_line(0, 4, 3, "0.1 ms  70/100 (70%)  receiver"),
        "[  5] Server Report:\n" + format_line(0, 4, 3, "0.1 ms 70/100 (70%)"),
    ],
)
def test_udp_sender_gets_the_received_rate(tmp_path: Path, summary: str) -> None:
    trace = load(tmp_path, CLIENT2.replace("TCP", "UDP") + format_text([10] * 4) + summary)
    assert sample(trace, overhead=(1448 + 42) / 1448) == pytest.approx([3] * 4)


UDP_HEADING = "[ ID] Interval  Transfer  Bandwidth  Total Datagrams\n"
OFFERED = UDP_HEADING + format_text([10] * 4, "863")


@pytest.mark.parametrize("banner", [CLIENT3, ""])
@pytest.mark.parametrize(("statistics", "rate"), [("0.700 ms  2416/3452 (70%)", 3), ("0.021 ms  0/3452 (0%)", 10)])
def test_single_udp_summary_gives_the_offered_rate_less_its_loss(
    tmp_path: Path, banner: str, statistics: str, rate: float
) -> None:
    trace = load(tmp_path, banner + OFFERED + format_line(0, 4, 10, statistics))
    assert sample(trace, overhead=(1448 + 42) / 1448) == pytest.approx([rate] * 4, rel=1e-3)


def test_udp_summary_is_read_without_intervals_or_headings(tmp_path: Path) -> None:
    summary = format_line(0, 4, 10, "0.700 ms  2416/3452 (70%)")
    for text in (CLIENT3 + UDP_HEADING + summary, format_text([10] * 4, "863") + summary):
        assert sample(load(tmp_path, text), overhead=(1448 + 42) / 1448) == pytest.approx([3] * 4, rel=1e-3)


def test_parallel_udp_streams_lose_their_own_fractions(tmp_path: Path) -> None:
    streams = {"[  4]": (10, "50/100"), "[  6]": (10, "90/100"), "[SUM]": (20, "140/200")}
    intervals = [format_line(t, t + 1, rate, "25", name) for t in range(4) for name, (rate, _) in streams.items()]
    summaries = [format_line(0, 4, rate, f"0.1 ms  {lost}", name) for name, (rate, lost) in streams.items()]
    trace = load(tmp_path, "".join([CLIENT3, UDP_HEADING, *intervals, *summaries]))
    assert sample(trace, overhead=(1448 + 42) / 1448) == pytest.approx([5 + 1] * 4)


def test_udp_receiver_keeps_its_rates(tmp_path: Path) -> None:
    intervals = format_text([3, 0, 2, 3], "0.1 ms  70/100 (70%)")
    trace = load(tmp_path, SERVER3 + UDP_HEADING + intervals + format_line(0, 4, 2, "0.1 ms  280/400 (70%)"))
    assert sample(trace, overhead=(1448 + 42) / 1448) == pytest.approx([3, 0, 2, 3])


@pytest.mark.parametrize(
    "log",
    [
        CLIENT3 + OFFERED,
        OFFERED,
        CLIENT3 + OFFERED + format_line(0, 4, 10, "0.000 ms  0/3452 (0%)"),  # interrupted
        CLIENT3 + OFFERED + format_line(0, 4, 10, "0.000 ms  3452/3452 (100%)"),
        CLIENT3 + OFFERED + format_line(0, 4, 10, "0.000 ms  0/3452 (0%)  sender") + format_line(0, 4, 0, "receiver"),
        CLIENT2.replace("TCP", "UDP") + format_text([10] * 4) + format_line(0, 5, 10),  # no report from the server
        make_result(
            [10] * 4, True, start={"test_start": {"protocol": "UDP"}},
            end={"sum": {"start": 0, "end": 4, "bits_per_second": 1e7, "lost_percent": 0, "jitter_ms": 0}},
        ),
    ],
)  # fmt: skip
def test_udp_sender_without_a_word_from_the_receiver_is_refused(tmp_path: Path, log: str | dict) -> None:
    with pytest.raises(SpecError, match="not the rate that arrived; import the receiver's log"):
        load(tmp_path, log)
