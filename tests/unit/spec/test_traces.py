"""Rates over time from files."""

from __future__ import annotations

from itertools import accumulate, pairwise
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from testbed.spec.importers.bandwidth_trace import Steps, read_trace
from testbed.spec.importers.mahimahi import rates
from testbed.spec.parsing.diagnostics import SpecError

PACKET = 12_000
"""bits that a line of mahimahi's lets pass."""


def trace(folder: Path, text: str) -> Steps:
    path = folder / "trace"
    path.write_text(text)
    return read_trace(path)


def packets(steps: Steps) -> list[float]:
    """How many have passed at the end of each step."""
    return list(accumulate(rate * (end - begin) / PACKET for (begin, rate), (end, _) in pairwise(steps)))


@pytest.mark.parametrize(
    ("text", "steps"),
    [
        ("# measured\ntime_s,mbit_per_s\n0,20\n1.5, 3.2\n4,8\n", ((0, 20e6), (1.5, 3.2e6), (4, 8e6), (6.5, 0))),
        ("Throughput (kbit/s);Time (min)\n1,5;0\n3;1\n;2\n", ((0, 1500), (60, 3000), (120, 0))),
        ("time_s,mbit_per_s,by\n1700000000.1,0.5,me\n1700000005.3,0.2,me\n", ((0, 5e5), (5.2, 2e5), (10.4, 0))),
        ("time_s,mbit_per_s\n1,12\n3,0\n4,5\n8,\n", ((0, 12e6), (2, 0), (3, 5e6), (7, 0))),
    ],
)
def test_a_table_of_times_and_rates(tmp_path: Path, text: str, steps: Steps) -> None:
    """Times count from the first row; the last rate lasts as long as the one before it, or until a row without any."""
    assert trace(tmp_path, text) == steps


@pytest.mark.parametrize(
    ("times", "rate", "end"),
    [
        ([1], 12e6, 0.001),  # the example of mahimahi's own description
        (range(1, 1001), 12e6, 1),
        (range(61), 12e3 * 61 / 0.060, 0.060),  # a round lasts until its last time, in which 61 packets pass
        ([1500], 8e3, 1.5),
        ([-(-12 * packet // 100) for packet in range(1, 100_001)], 100e6, 12),
    ],
)
def test_a_steady_trace_of_mahimahi_never_changes(tmp_path: Path, times: list[int], rate: float, end: float) -> None:
    assert trace(tmp_path, "\n".join(map(str, times))) == ((0, pytest.approx(rate)), (end, 0))


def test_more_than_a_second_without_packets_is_an_outage(tmp_path: Path) -> None:
    """Packets each 10 ms until 2 s, and after 5 s; a single one at 9 s, which has a tenth of a second."""
    times = [*range(10, 2001, 10), *range(5010, 7001, 10), 9000]
    steps = trace(tmp_path, "\n".join(map(str, times)))
    rate = pytest.approx(1.2e6)
    assert steps == ((0, rate), (2, 0), (5, rate), (7, 0), (8.9, pytest.approx(0.12e6)), (9, 0))


def test_a_short_pause_is_none(tmp_path: Path) -> None:
    steps = trace(tmp_path, "\n".join(map(str, [*range(10, 2001, 10), *range(2900, 5001, 10)])))
    assert all(rate for _, rate in steps[:-1])


@given(st.lists(st.one_of(st.integers(0, 3), st.integers(0, 3000)), min_size=1, max_size=300))
def test_each_step_lets_the_packets_of_its_time_pass(gaps: list[int]) -> None:
    """So the mean rate of a round is that of its lines, wherever it ends."""
    times = list(accumulate(gaps))
    if not times[-1]:
        return
    steps = rates(times)
    assert steps[-1] == (times[-1] / 1000, 0) and packets(steps)[-1] == pytest.approx(len(times))
    if times[0]:  # a packet at 0 ms passes when a round is over
        ends = [end for end, _ in steps[1:]]
        assert packets(steps) == pytest.approx([sum(time < 1000 * end + 0.001 for time in times) for end in ends])


def test_a_link_that_often_changes_is_followed_within_a_tenth_of_a_second() -> None:
    """Packets each 2 ms for 0.7 s, each 20 ms for 0.7 s, and so on."""
    times = [700 * turn + ms for turn in range(20) for ms in range(2, 701, 20 if turn % 2 else 2)]
    times.append(14_000)
    steps = rates(times)
    assert len(steps) < 14 * 5
    done = 0.0
    for (begin, rate), (end, _) in pairwise(steps):
        mine = times[round(done) : round(done + rate * (end - begin) / PACKET)]
        done += len(mine)
        for number, time in enumerate(mine, 1):
            assert abs(begin + number * PACKET / rate - time / 1000) < 0.1001


@pytest.mark.parametrize(
    ("text", "fault"),
    [
        ("", ': has no rows; start with a header like "time_s,mbit_per_s".'),
        ("seconds,rate\n0,1\n", ':1: "seconds, rate" is not a header with a rate and its unit; start with'),
        ("0,1\n1,2\n", ':1: "0,1" is not a header with a duration and its unit; start with a header like "tim'),
        ("time_s,a_mbps,b_mbps\n0,1,2\n", ':1: names "a_mbps" and "b_mbps", each a rate; keep one.'),
        ("time_s,Rate (KB/s)\n0,1\n", ':2: "1 KB/s" may mean 1 kB/s or 1 KiB/s; write one of these.'),
        ("time_s,mbit_per_s\n0,1\n2,fast\n", ':3: "fast" is not a number.'),
        ("time_s,mbit_per_s\n0,1\n0,2\n", ":3: 0 is not later than the time before it; sort the rows by time"),
        ("time_s,mbit_per_s\n0,-1\n1,2\n", ':2: "-1 Mbit/s" is negative.'),
        ("time_s,mbit_per_s\n0,1\n1,\n2,3\n", ":3: has a time without a rate; write 0 for an outage."),
        ("time_s,mbit_per_s\n0,1\n", ":2: is the last line; a trace needs two times or more"),
        ("time_s,mbit_per_s\n0,0\n5,0\n", ":3: is the last line; no rate is above 0"),
        ("time_s,mbit_per_s\n0,12\n#DIV/0!,3\n2,5\n", ':3: has "#DIV/0!", a spreadsheet error'),
        (
            "time_s,mbit_per_s\n1700000000123,2\n",
            ':2: 1700000000123 is a Unix time, but not in s; name the column "time_ms',
        ),
        (
            "time_ms,mbit_per_s\n1700000000.1,2\n",
            ':2: 1700000000.1 is a Unix time, but not in ms; name the column "time_s',
        ),
        ("time_s,mbit_per_s\n0,2\n1e-12,3\n", ":3: is the last line; a trace must last 0.001 s or more."),
        ("time_s,gbit_per_s\n0,1e305\n1,3\n", ':2: "1E+305 Gbit/s" is too large for a rate.'),
        ("time_s,mbit_per_s\n0 s,2 Mbit/s\n3 min,1\n", ':3: "3 min" is not in s, as its column is; write all'),
        ("5\n3\n", ":2: 3 ms comes after 5 ms; sort the lines by time."),
        ("5\n7.5\n", ':2: "7.5" is not a whole number of milliseconds'),
        ("1.2E+01\n", ':1: "1.2E+01" is not a whole number of milliseconds'),  # from 12 or from 12.4
        ("5\n99999999999999\n", ':2: "99999999999999" ms is more than eleven days; shorten the trace.'),
        ("0\n0\n", ":2: is the last line; a trace must end later than 0 ms."),
    ],
)
def test_a_broken_line_is_named(tmp_path: Path, text: str, fault: str) -> None:
    with pytest.raises(SpecError) as refused:
        trace(tmp_path, text)
    assert str(refused.value).removeprefix(f"{tmp_path}/trace").startswith(fault)
