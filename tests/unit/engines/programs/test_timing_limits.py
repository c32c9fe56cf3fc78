"""Tests of the cause that a slow timing-only run names."""

from pathlib import Path

import pytest

from testbed.engines.programs.byte_counters import ByteCounters
from testbed.engines.programs.timing_limits import explain_slowdown
from testbed.engines.programs.timing_traffic import find_timed_job
from testbed.network.nccl import Planner
from testbed.runner.programs import read_programs

HOSTS = ["w1", "w2"]
SIZE = 10**9
"""Bytes that each host sends per step, which take 0.84 s at the links' rate."""


def make_log(rank: int, seconds: float) -> list[list]:
    (transfer,) = Planner(HOSTS, rank, 2).plan_all_reduce(SIZE).transfers
    events = [["rank", 0, rank]]
    for start in (0, seconds, 2 * seconds):
        events.append(["forward", start + 0.001, 0, 0, SIZE])
        events.append(["send", start + 0.002, [[1 - rank, SIZE]]])
        events.append(["ring", start + 0.002, HOSTS, list(transfer)])
        events += [[kind, start + seconds, 0, 0, SIZE] for kind in ("backward", "update")]
    return events


@pytest.mark.parametrize(
    ("rtt", "tcp", "seconds", "drops", "remedies"),
    [
        (1, "{}", 0.9, 5, []),
        (1, "{}", 2, 5, ["queue: 10 MB"]),
        (1, "{}", 2, 0, []),  # the script itself waits
        (50, "{}", 12.5, 5, ["NCCL_BUFFSIZE"]),  # 4 MiB per 50 ms
        (50, "{buffer: 1 MB}", 100, 0, ["tcp.streams"]),  # 0.5 MB per channel and 100 ms
    ],
)
def test_remedy(tmp_path: Path, rtt: int, tcp: str, seconds: float, drops: int, remedies: list[str]) -> None:
    file = tmp_path / "a.yaml"
    file.write_text(
        f"network: {{preset: star, workers: 2, links: {{bandwidth: 10 Gbit/s, rtt: {rtt} ms}}, tcp: {tcp}}}"
    )
    job = find_timed_job([(host, make_log(rank, seconds)) for rank, host in enumerate(HOSTS)], ByteCounters())
    caveats = explain_slowdown(job, read_programs(file)[0], {"site1>hub": drops})
    for caveat, remedy in zip(caveats, remedies, strict=True):
        assert remedy in caveat.action
