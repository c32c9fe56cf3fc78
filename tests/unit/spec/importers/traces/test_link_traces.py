"""Tests for traces with timestamps, several quantities and column mappings, and for the output of iperf and ping."""

import json
from pathlib import Path

import pytest

from testbed.analysis.text.phrases.settings import state_changes
from testbed.network.scaling import scale_event
from testbed.spec.network.topology import parse_topology
from tests.support.measurement_files import follow_hint, get_error, get_notes, import_file
from tests.support.result_factory import list_link_changes

RATES = ((0, 24e6), (1, 6e6), (3, 31e6), (5, 0))
DAILY = ((0, 24e6), (86_400, 6e6), (172_800, 0))
LINE_RATE = 1514 / 1448
"""Ratio of the size of a full Ethernet frame to its TCP payload."""


def approx(steps):
    return tuple(pytest.approx(step) for step in steps)


@pytest.mark.parametrize(
    "times",
    [
        ("2025-03-01 09:59:59", "2025-03-01 10:00:00", "2025-03-01 10:00:02"),
        ("2025-03-30T01:59:59.5+01:00", "2025-03-30T03:00:00.5+02:00", "2025-03-30T01:00:02.5Z"),
        ("2019.12.31_23.59.59", "2020.01.01_00.00.00", "2020.01.01_00.00.02"),
        ("31/01/2025 23:59:59", "01/02/2025 00:00:00", "01/02/2025 00:00:02"),
        ("1/31/25 11:59:59 PM", "2/1/25 12:00:00 AM", "2/1/25 12:00:02 AM"),
        ("01.02.2025 10:00:00", "01.02.2025 10:00:01", "01.02.2025 10:00:03"),
        ("Sat Mar 1 09:59:59 CET 2025", "Sat Mar 1 10:00:00 CET 2025", "Sat Mar 1 10:00:02 CET 2025"),
        ("23:59:59", "0:00:00", "0:00:02"),
        ("1740823199", "1740823200", "1740823202"),
        ("1740823199000", "1740823200000", "1740823202000"),
        ("1740823199000000000", "1740823200000000000", "1740823202000000000"),
        ("10", "11", "13"),
    ],
)
def test_timestamp_notations(tmp_path: Path, times: tuple[str, ...]) -> None:
    text = "Timestamp,Mode,Download (kbit/s)\n{},5G,24000\n{},LTE,6000\n{},5G,31000\n".format(*times)
    assert import_file(tmp_path, "trace", text).events[0].steps == RATES


@pytest.mark.parametrize(
    "text",
    [
        "time_s,mbit_per_s\n0\t24\n1\t6\n3\t31\n",
        "time_s,mbit_per_s\n0.0 24\n1.0 6\n3.0 31\n",
        "Time (s)  Rate (Mbit/s)\n0  24\n1  6\n3  31\n",
        "# time_s rate_mbps\n0.000 24.000\n1.000 6.000\n3.000 31.000\n",
        "Drive test\ntime,rate\n[ms],[kbit/s]\n0,24000\n1000,6000\n3000,31000\nSource: our lab\n",
        "elapsedMs,throughputMbps\n0,20\n0,28\n1000,6\n2000,n/a\n3000,31\n5000,\n",
        "Date,Time,avg_mbps,max_mbps\n2025-03-02,0:00:02,31,99\n2025-03-02,0:00:00,6,99\n2025-03-01,23:59:59,24,99\n",
        "TIME (S),DOWNLOAD (MBPS)\n-,-\n0,24\n1,6\n3,31\nAverage,20.3\n```\n",
        "duration_s,mbit_per_s\n1,24\n2,6\n2,31\n",
        '[{"t": 0, "link": {"mbps": 24}}, {"t": 1, "link": {"mbps": 6}}, {"t": 3, "link": {"mbps": 31}}]',
        '{"ts": 0, "rate": "24 Mbit/s"}\n{"ts": 1, "rate": "6 Mbit/s"}\n{"ts": 3, "rate": "0.031 Gbit/s"}\n',
        '{"by": "us", "time_s": [0, 1, 3], "bits_per_second": [24e6, 6e6, 31e6]}',
    ],
)
def test_equivalent_layouts(tmp_path: Path, text: str) -> None:
    assert import_file(tmp_path, "trace", text).events[0].steps == RATES


@pytest.mark.parametrize(
    ("text", "answers", "steps"),
    [
        ("0\t24\n1\t6\n3\t31\n", ("1", "2", "Mbit/s"), RATES),
        ("0,24\n1,6\n3,31\n", ("1", "2", "Mbit/s"), RATES),
        ("[[0, 24], [1, 6], [3, 31]]", ("1", "2", "Mbit/s"), RATES),
        ("time,DL_bitrate\n0,24000\n1,6000\n3,31000\n", ("kbit/s",), RATES),
        ("time,speed\n0,3000000\n1,750000\n3,3875000\n", ("B/s",), RATES),
        ("time,celsius,link\n0,20,24\n1,21,6\n3,20,31\n", ("link", "Mbit/s"), RATES),
        ("time,mbps\n0,24\n1000,6\n3000,31\n", ("ms",), RATES),
        ("time_s,mbps\n1740823199000,24\n1740823200000,6\n1740823202000,31\n", (), RATES),
        ('t,"eth0: in, Mbit/s",wlan0_mbps\n0,24,1\n1,6,1\n3,31,1\n', ("2",), RATES),
        ("mode,run,time_s,mbps\nx,a,0,24\ny,a,1,6\nx,a,3,31\nx,b,0,1\n", (), RATES),
        ("date,mbps\n45717.5,24\n45717.5025,6\n", (), ((0, 24e6), (216, 6e6), (432, 0))),
        ("date,mbps\n45717,24\n45718,6\n", (), DAILY),
        ("time,mbps\n45717.4166666667,24\n45718.4166666667,6\n", (), DAILY),
        ("Date,Time,mbps\n45717,0.75,24\n45718,0.25,6\n", (), ((0, 24e6), (43_200, 6e6), (86_400, 0))),
        ("mbps\n24\n6\n", ("1 s",), ((0, 24e6), (1, 6e6), (2, 0))),
        ("24.5\n6\n", ("Mbit/s", "1 s"), ((0, 24.5e6), (1, 6e6), (2, 0))),
        ("date,mbps\n01/02/2025,24\n02/02/2025,6\n", (), DAILY),
    ],
)
def test_following_the_hint_loads_the_file(tmp_path: Path, text: str, answers: tuple, steps: tuple) -> None:
    """The user answers exactly what the file does not show."""
    assert follow_hint(tmp_path, "trace", text, *answers).events[0].steps == steps


@pytest.mark.parametrize("text", ["time (days),mbps\n0,24\n1,6\n", "date,mbps\n20250228,24\n20250301,6\n"])
def test_days_are_not_seconds(tmp_path: Path, text: str) -> None:
    assert import_file(tmp_path, "trace", text).events[0].steps == DAILY


def test_seconds_since_midnight_are_not_days(tmp_path: Path) -> None:
    result = import_file(tmp_path, "trace", "time,mbps\n45717,24\n45718,6\n45720,31\n")
    assert result.events[0].steps == RATES
    assert 'spreadsheet\'s dates, add "units: {time: days}"' in get_notes(result)


def make_speed_tests(rate: float) -> str:
    """Return a log in which each test downloads 60 MB in 12 s, which is 40 Mbit/s."""
    test = {
        "ping": {"latency": 30, "low": 20, "high": 90},
        "download": {"bandwidth": rate, "bytes": 60_000_000, "elapsed": 12_000},
    }
    return "".join(json.dumps({"timestamp": f"2025-03-01T10:0{minute}:00Z", **test}) + "\n" for minute in range(2))


@pytest.mark.parametrize(
    "text",
    [
        *map(make_speed_tests, (5e6, 40e6, 40e3, 40)),
        '{"error": "no route"}\n' + make_speed_tests(5e6) + '{"timestamp": "2025-03-01T1',
        "time,idle latency,download,download bytes,upload bytes,share url\n0,30,5000000,1,1,u\n60,30,5000000,1,1,u\n",
        "Server ID,Sponsor,Server Name,Timestamp,Distance,Download\n7,a,b,10:00,3,40000000\n7,a,b,10:01,3,40000000\n",
    ],
    ids=["B/s", "bit/s", "kbit/s", "Mbit/s", "failed and cut off", "Ookla CSV", "speedtest-cli"],
)
def test_speed_tests_show_their_unit(tmp_path: Path, text: str) -> None:
    assert import_file(tmp_path, "trace", text).events[0].steps == ((0, 40e6), (60, 40e6), (120, 0))


def test_stated_unit_applies_but_a_contradiction_is_reported(tmp_path: Path) -> None:
    result = import_file(tmp_path, "trace", make_speed_tests(5e6), "units: {down: bit/s}")
    assert (result.events[0].steps[0], result.events[0].series["delay"][0]) == ((0, 5e6), (0, 0.015))
    assert 'although the file suggests B/s, from "download.bytes" and "download.elapsed"' in get_notes(result)


def test_bytes_per_interval(tmp_path: Path) -> None:
    text = "0 51.0 1500000 500\n1000 51.1 750000 1000\n3000 51.2 7750000 2000\n"
    keys = "columns: {time: 1, bytes: 3, duration: 4}", "units: {time: ms, duration: ms}"
    assert import_file(tmp_path, "trace", text, *keys).events[0].steps == RATES
    steps = import_file(tmp_path, "trace", text, "columns: {time: 1, bytes: 3}", "units: {time: ms}").events[0].steps
    assert steps == ((0, 12e6), *((1, 3e6), *RATES[2:]))


def test_reports_assumptions_and_ignored_columns(tmp_path: Path) -> None:
    text = "time,cell,mbps,ping,loss\n0,A,8,40,0.5\n2,B,0,,0.1\n3,B,4,90,0\n"
    assert get_notes(import_file(tmp_path, "trace", text)).split("\n  ") == [
        "data.txt: trace of 4 s, from 3 rows",
        'ignored loss: no unit for "loss" (values up to 0.5); add "units: {loss: UNIT}" (UNIT: percent or fraction)',
        'time: "time" in s (assumed)',
        'bandwidth: "mbps" in Mbit/s, 0 to 8 Mbit/s',
        'RTT: "ping" in ms (assumed), 40 ms to 90 ms, 1 missing',
        "the link is down for 25% of the time, when the bandwidth is 0",
        'ignored columns: "cell", "loss"',
    ]


def test_latency_must_be_round_trip_or_one_way(tmp_path: Path) -> None:
    text = "time_s,latency_ms\n0,40\n1,100\n"
    assert follow_hint(tmp_path, "trace", text).events[0].series == {"delay": ((0, 0.02), (1, 0.05), (2, 0))}
    event = import_file(tmp_path, "trace", text, "columns: {delay: latency}").events[0]
    assert event.series == {"delay": ((0, 0.04), (1, 0.1), (2, 0))}


def test_every_quantity_changes_the_link(tmp_path: Path) -> None:
    text = "time_s,down_mbps,up_mbps,rtt_ms,loss_pct\n0,40,4,40,0\n2,20,1,200,2\n4,20,0,200,2\n5,,,,\n"
    topology = import_file(tmp_path, "trace", text)
    links = {change.time: change.link for change in list_link_changes(topology, 1, 6)}
    states = {t: [(c.rate, c.delay, c.loss) for c in map(link.channel, ("site1", "hub"))] for t, link in links.items()}
    assert states == {
        0: [(4e6, 0.02, 0), (40e6, 0.02, 0)], 2: [(1e6, 0.1, 0.02), (20e6, 0.1, 0.02)],
        4: [(1e6, 0.1, 1), (20e6, 0.1, 1)], 5: [(4e6, 0.02, 0), (40e6, 0.02, 0)],
    }  # fmt: skip
    (text,) = state_changes(topology.events)
    assert text == "a trace sets the bandwidth, delay and loss of the link between site1 and hub"
    scaled = scale_event(topology.events[0], 0.5).series
    assert (scaled["up"][0], scaled["delay"][0]) == ((0, 2e6), (0, 0.02))


@pytest.mark.parametrize(
    ("selection", "slow_ports"),
    [
        ({}, {"site2>site1", "site3>site1", "site2>site3"}),
        ({"site": "site3"}, {"site3>site1", "site3>site2"}),
        ({"between": ["site1", "site2"]}, {"site2>site1"}),
        ({"between": ["site3", "site2"]}, {"site3>site2"}),
    ],
)
def test_up_leaves_the_site_or_points_to_the_server(tmp_path: Path, selection: dict, slow_ports: set[str]) -> None:
    (tmp_path / "up.csv").write_text("time_s,mbps\n0,1\n1,1\n")
    event = {"trace": "up.csv", "columns": {"up": "mbps"}, **selection}
    mesh = {"preset": "mesh", "workers": 3, "link": {"bandwidth": "8 Mbit/s", "rtt": "2 ms"}, "events": [event]}
    changes = list_link_changes(parse_topology(mesh, (), tmp_path), 1, 10)
    assert {port for c in changes for port, channel in c.link.ports.items() if channel.rate != 8e6} == slow_ports


def make_interval(start: float, rate: float, **extra) -> dict:
    return {"start": start, "end": start + 1, "bits_per_second": rate, **extra}


INTERVALS = [
    {"sum": make_interval(0, 99e6, omitted=True)},
    *({"sum": make_interval(*s)} for s in enumerate((16e6, 4e6))),
]
IPERF3 = """\
Connecting to host lima, port 5201
[ ID] Interval           Transfer     Bitrate         Retr  Cwnd
[  5]   0.00-1.00   sec  1.19 MBytes  10.0 Mbits/sec    0    120 KBytes
[  7]   0.00-1.00   sec   732 KBytes  6.00 Mbits/sec    0    120 KBytes
[SUM]   0.00-1.00   sec  1.91 MBytes  16.0 Mbits/sec    0
[SUM]   1.00-2.00   sec   488 KBytes  4000 Kbits/sec    3
[SUM]   2.00-2.00   sec  0.00 Bytes  0.00 bits/sec    0
- - - - - - - - - - - - - - - - - - - - - - - - -
[SUM]   0.00-2.00   sec  2.38 MBytes  10.0 Mbits/sec    3             sender
"""
IPERF2 = """\
[  3]  0.0- 1.0 sec  1.91 MBytes  16.0 Mbits/sec
[  3]  1.0- 2.0 sec   488 KBytes  4.00 Mbits/sec
[  3]  0.0- 2.1 sec  2.38 MBytes  9.52 Mbits/sec
"""


@pytest.mark.parametrize(
    "text",
    [
        "warning: low buffer\n" + json.dumps({"start": {}, "intervals": INTERVALS, "end": {}}, indent="\t"),
        "\n".join(json.dumps({"event": "interval", "data": interval}) for interval in INTERVALS),
        "".join(json.dumps({"start": {}, "intervals": [{"sum": make_interval(0, rate)}]}) for rate in (16e6, 4e6)),
        IPERF3,
        IPERF2,
    ],
    ids=["json", "json-stream", "two tests", "iperf3", "iperf2"],
)
def test_iperf_goodput_becomes_line_rate(tmp_path: Path, text: str) -> None:
    steps = import_file(tmp_path, "trace", text).events[0].steps
    assert steps == approx([(0, 16e6 * LINE_RATE), (1, 4e6 * LINE_RATE), (2, 0)])


def test_bidirectional_iperf(tmp_path: Path) -> None:
    intervals = [{"sum": make_interval(0, 2e6), "sum_bidir_reverse": make_interval(0, 9e6)}]
    series = import_file(tmp_path, "trace", json.dumps({"start": {}, "intervals": intervals})).events[0].series
    assert (series["up"][0], series["down"][0]) == approx([(0, 2e6 * LINE_RATE), (0, 9e6 * LINE_RATE)])


REPLY = "64 bytes from 192.0.2.1: icmp_seq={} ttl=55 time={} ms\n"


@pytest.mark.parametrize(
    ("text", "step"),
    [
        ("PING lima (192.0.2.1) 56(84) bytes of data.\n" + REPLY.format(1, 40) + REPLY.format(2, 100.0), 1),
        (REPLY.format(65535, 40) + REPLY.format(0, 100) + REPLY.format(0, 170).replace("ms", "ms (DUP!)"), 1),
        (REPLY.format(2, 100) + REPLY.format(1, 40) + "2 packets transmitted, 2 received, time 200ms", 0.2),
        (f"[1740823199.040000] {REPLY.format(1, 40)}[1740823199.600000] {REPLY.format(2, 100)}", 0.5),
        ("Reply from 192.0.2.1: bytes=32 time=40ms TTL=55\nReply from 192.0.2.1: bytes=32 time=100ms TTL=55\n", 1),
    ],
    ids=["linux", "wrap and duplicate", "summary", "timestamps", "windows"],
)
def test_ping_output(tmp_path: Path, text: str, step: float) -> None:
    assert import_file(tmp_path, "trace", text).events[0].series == {"delay": ((0, 0.02), (step, 0.05), (2 * step, 0))}


def test_lost_pings_are_random_loss_or_outages(tmp_path: Path) -> None:
    """Probes 5 to 7 are an outage. One of the other ten is lost, in either direction."""
    text = "".join(REPLY.format(number, 40) for number in (1, 2, 4, 8, 9, 10, 11, 12, 13))
    loss = 1 - 0.9**0.5
    assert import_file(tmp_path, "trace", text).events[0].series["loss"] == approx(
        [(0, loss), (4, 1), (7, loss), (13, 0)]
    )


@pytest.mark.parametrize(
    ("text", "keys", "message"),
    [
        ('{"start": {}, "intervals": [], "error": "unable to connect"}', [], 'iperf3 reported "unable to connect"'),
        ('{"start": {},\n"intervals": [{', [], "data.txt:2: invalid JSON: "),
        ("time_s,mbps\n0h00,5\n", [], 'data.txt:2: expected a time, got "0h00". Write times as in'),
        ("t,mbps\n2025-03-01,5\n", ["units: {time: '%H:%M'}"], "data.txt:2: expected a time in the format %H:%M"),
        ("t,rate\n0,1\n", ["units: {bandwidth: UNIT}"], "UNIT is a placeholder"),
        ("t,rate\n0,1\n", ["columns: {bandwidth: COLUMN}"], "COLUMN is a placeholder"),
        ("lima : [0], 64 bytes, 40.1 ms (40.1 avg, 0% loss)\n", [], "the output of fping is not supported; use ping"),
        ("20250301100000,192.0.2.1,4000,192.0.2.2,5001,1,0.0-1.0,1000,8000\n", [], "iperf's CSV output is not"),
        ("Ping: 20 ms\nDownload: 93.2 Mbit/s\n", [], "a speed test's text output is not supported"),
        ('{"a": 1}', [], "found no measurements in the JSON"),
        ("3 packets transmitted, 0 received, 100% packet loss", [], "ping output without replies"),
        ("t,mbps\n0,1\n", ["columns: {up: mpbs}"], '"mpbs" is not a column; did you mean "mbps"?'),
        ("t,mbps\n0,1\n", ["columns: {up: 3}"], "no column 3; use a position from 1 to 2."),
        ("t,mbps\n0,1\n", ["columns: {latency: 2}"], 'columns.latency: "latency" is ambiguous'),
        ("t,mbps\n0,1\n", ["units: {bandwidth: ms}"], 'units.bandwidth: "1 ms" is a duration'),
        ("t,mbps\n0,1\n", ["where: {t: 5}"], '"5" is not a value of "t"'),
        (
            "time_s,mbps\n" + "".join(f"{time},x{time}\n" for time in range(2000)),
            [],
            'data.txt:2: expected a number, got "x0". There are 1,999 more errors of this kind, up to line 2001.',
        ),
    ],
    ids=range(17),
)
def test_invalid_input_gives_one_line(tmp_path: Path, text: str, keys: list[str], message: str) -> None:
    (line,) = get_error(tmp_path, "trace", text, *keys).splitlines()
    assert message in line
