"""Tests for CSV and Mahimahi bandwidth traces."""

from itertools import accumulate, pairwise
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from testbed.spec.importers.traces.bandwidth_trace import Steps, load_trace
from testbed.spec.importers.traces.mahimahi import fit_rates
from testbed.spec.parsing.diagnostics import SpecError

PACKET_BITS = 12_112
"""Bits per Mahimahi delivery opportunity: a 1500-byte IP packet and the 14 bytes of its Ethernet header."""


def read_steps(root: Path, text: str) -> Steps:
    path = root / "trace"
    path.write_text(text)
    return load_trace(path).steps


def count_packets(steps: Steps) -> list[float]:
    """Return the cumulative packet count at the end of each interval."""
    return list(accumulate(rate * (end - start) / PACKET_BITS for (start, rate), (end, _) in pairwise(steps)))


@pytest.mark.parametrize(
    ("text", "steps"),
    [
        ("# measured\ntime_s,mbit_per_s\n0,20\n1.5, 3.2\n4,8\n", ((0, 20e6), (1.5, 3.2e6), (4, 8e6), (6.5, 0))),
        ("Throughput (kbit/s);Time (min)\n1,5;0\n3;1\n;2\n", ((0, 1500), (60, 3000), (120, 0))),
        ("time_s,mbit_per_s,by\n1700000000.1,0.5,me\n1700000005.3,0.2,me\n", ((0, 5e5), (5.2, 2e5), (10.4, 0))),
        ("time_s,mbit_per_s\n1,12\n3,0\n4,5\n8,\n", ((0, 12e6), (2, 0), (3, 5e6), (7, 0))),
    ],
)
def test_parses_csv_trace(tmp_path: Path, text: str, steps: Steps) -> None:
    """Times are relative to the first row. Without an end marker, the last interval repeats the previous length."""
    assert read_steps(tmp_path, text) == steps


@pytest.mark.parametrize(
    ("times", "rate", "end"),
    [
        ([1], 12.112e6, 0.001),  # example from the Mahimahi documentation
        (range(1, 1001), 12.112e6, 1),
        (range(61), 12_112 * 61 / 0.060, 0.060),  # 61 packets in a 60 ms period
        ([1500], 12_112 / 1.5, 1.5),
        ([-(-12 * packet // 100) for packet in range(1, 100_001)], 100e6 * 1514 / 1500, 12),
    ],
)
def test_uniform_trace_gives_constant_rate(tmp_path: Path, times: list[int], rate: float, end: float) -> None:
    assert read_steps(tmp_path, "\n".join(map(str, times))) == ((0, pytest.approx(rate)), (end, 0))


def test_long_gap_is_outage(tmp_path: Path) -> None:
    """Packets arrive every 10 ms in 0-2 s and 5-7 s. The isolated packet at 9 s gets a 0.1 s interval."""
    times = [*range(10, 2001, 10), *range(5010, 7001, 10), 9000]
    steps = read_steps(tmp_path, "\n".join(map(str, times)))
    rate = pytest.approx(1.2112e6)
    assert steps == ((0, rate), (2, 0), (5, rate), (7, 0), (8.9, pytest.approx(0.12112e6)), (9, 0))


def test_short_gap_is_smoothed(tmp_path: Path) -> None:
    steps = read_steps(tmp_path, "\n".join(map(str, [*range(10, 2001, 10), *range(2900, 5001, 10)])))
    assert all(rate for _, rate in steps[:-1])


@given(st.lists(st.one_of(st.integers(0, 3), st.integers(0, 3000)), min_size=1, max_size=300))
def test_intervals_preserve_packet_counts(gaps: list[int]) -> None:
    """This implies that the mean bandwidth matches the trace at every interval boundary."""
    times = list(accumulate(gaps))
    if not times[-1]:
        return
    steps = fit_rates(times)
    assert steps[-1] == (times[-1] / 1000, 0) and count_packets(steps)[-1] == pytest.approx(len(times))
    if times[0]:  # packets at 0 ms move to the end of the period
        ends = [end for end, _ in steps[1:]]
        assert count_packets(steps) == pytest.approx([sum(time < 1000 * end + 0.001 for time in times) for end in ends])


def test_timing_error_is_within_tolerance() -> None:
    """The packet spacing alternates between 2 ms and 20 ms every 0.7 s."""
    times = [700 * phase + ms for phase in range(20) for ms in range(2, 701, 20 if phase % 2 else 2)]
    times.append(14_000)
    steps = fit_rates(times)
    assert len(steps) < 14 * 5
    delivered = 0.0
    for (start, rate), (end, _) in pairwise(steps):
        chunk = times[round(delivered) : round(delivered + rate * (end - start) / PACKET_BITS)]
        delivered += len(chunk)
        for index, time in enumerate(chunk, 1):
            assert abs(start + index * PACKET_BITS / rate - time / 1000) < 0.1001


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", ': file is empty; expected a header such as "time_s,mbit_per_s".'),
        (
            "seconds,rate\n0,1\n",
            ':1: no unit for "rate" (values up to 1); add "units: {bandwidth: UNIT}" (UNIT: bit/s, kbit/s,',
        ),
        ("0,1\n1,2\n", ":1: no time column and no bandwidth, latency or loss column; the file has no header, so"),
        ("time_s,a_mbps,b_mbps\n0,1,2\n", ':1: several bandwidth columns: "a_mbps", "b_mbps"; choose one with'),
        ("time_s,mbit_per_s\n", ":1: the file has no rows below its header."),
        ("time_s,Rate (KB/s)\n0,1\n", ':2: ambiguous unit in "1 KB/s"; use 1 kB/s or 1 KiB/s.'),
        ("time_s,mbit_per_s\n0,1\n2,fast\n", ':3: expected a number, got "fast".'),
        ("time_s,mbit_per_s\n0,1\n5,2\n3,2\n", ":4: times must not decrease, got 3 s after 5 s; sort the rows"),
        ("time_s,mbit_per_s\n0,1\n5,2\n5,\n", ":4: invalid trace: the last row marks the end"),
        ("time_s,mbit_per_s\n0,-2\n1,2\n", ':2: must not be negative, got "-2 Mbit/s".'),
        (
            "time_s,mbit_per_s\n0,1\n",
            ":2: invalid trace: at least two rows are required; the last may omit the bandwidth to mark the end.",
        ),
        (
            "time_s,mbit_per_s\n0,0\n5,0\n",
            ":3: invalid trace: the bandwidth is always 0; for a permanent outage, use an event with cut: true.",
        ),
        (
            "time_s,mbit_per_s\n0,12\n#DIV/0!,3\n2,5\n",
            ':3: spreadsheet error "#DIV/0!"; fix the formula or remove the row.',
        ),
        (
            "time_s,mbit_per_s\n1700000000123,2\n",
            ':1: 1700000000123 looks like a Unix timestamp in ms, not in s; add "units: {time: ms}", or',
        ),
        (
            "time_ms,mbit_per_s\n1700000000.1,2\n",
            ':1: 1700000000.1 looks like a Unix timestamp in s, not in ms; add "units: {time: s}", or',
        ),
        ("time_s,mbit_per_s\n0,2\n1e-12,3\n", ":3: invalid trace: the duration must be at least 0.001 s."),
        (
            "time_s,gbit_per_s\n0,1e305\n1,3\n",
            ':2: "1E+305 Gbit/s" is too large; expected a data rate such as "100 Mbit/s".',
        ),
        ("time_s,mbit_per_s\n0 s,2 Mbit/s\n3 kg,1\n", ':3: expected a time, got "3 kg".'),
        ("5\n3\n", ":2: 3 ms comes after 5 ms; sort the lines by time."),
        ("5\n7.5\n", ':2: expected a Mahimahi timestamp in integer milliseconds, got "7.5".'),
        (
            "1.2E+01\n",
            ':1: expected a Mahimahi timestamp in integer milliseconds, got "1.2E+01".',
        ),  # may have been rounded from 12.4
        ("5\n99999999999999\n", ':2: "99999999999999" ms exceeds the limit of eleven days; shorten the trace.'),
        ("0\n0\n", ":2: invalid trace: the last timestamp must be greater than 0."),
    ],
)
def test_reports_invalid_line(tmp_path: Path, text: str, message: str) -> None:
    with pytest.raises(SpecError) as excinfo:
        read_steps(tmp_path, text)
    assert str(excinfo.value).removeprefix(f"{tmp_path}/trace").startswith(message)
