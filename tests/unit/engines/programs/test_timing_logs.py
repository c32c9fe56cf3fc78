"""Tests of the step time that follows from the logs of timing-only programs, and of their settings."""

from pathlib import Path
from typing import Any

import pytest

from testbed.engines.programs.byte_counters import ByteCounters
from testbed.engines.programs.timing_logs import summarise_job
from testbed.engines.programs.timing_traffic import find_timed_job
from testbed.errors import UserError
from testbed.runner.programs import read_programs
from tests.support.cli import run_cli

NETWORK = """
network:
  sites: {east: {hosts: [w1, w2]}, west: {hosts: [w3]}}
  links: [{between: [east, west], bandwidth: 8 Mbit/s, rtt: 10 ms}]
"""


def make_log(rank: int, durations: list[float], sizes: list[int]) -> list[list[Any]]:
    """Return steps of two micro-batches with 0.5 s of compute each, which send `sizes` to the next rank."""
    now, events = 10.0, list[list[Any]]([["rank", 0, rank], ["send", 1, [[0, 10**9]]], ["forward", 10.0, 0.0]])
    for step, (duration, size) in enumerate(zip(durations, sizes, strict=True)):
        events += [["backward", now + 0.5, step + 0.5], ["backward", now + 0.9, step + 1]]
        events += [["send", now + 0.95, [[(rank + 1) % 3, size]]], ["update", now := now + duration, step + 1]]
    return events


@pytest.mark.parametrize(
    ("durations", "sizes", "steps"),
    [([9, 2, 2], [10**6] * 3, 2), ([1, 1, 4], [0, 0, 3 * 10**6], 3), ([2], [10**6], 1)],
    ids=["warm-up", "rounds", "one step"],
)
def test_mean_step(tmp_path: Path, durations: list[float], sizes: list[int], steps: int) -> None:
    (tmp_path / "a.yaml").write_text(NETWORK)
    logs = [(f"w{rank + 1}", make_log(rank, durations, sizes)) for rank in range(3)]
    timing = summarise_job(find_timed_job(logs, ByteCounters()), read_programs(tmp_path / "a.yaml")[0].network)
    assert timing and (timing.steps, timing.seconds, timing.exposed, timing.utilisation) == (steps, 2, 1, 0.5)
    assert (timing.within_bytes, timing.between_bytes, timing.port) == (1e6, 2e6, "east>west")
    assert timing.port_seconds == pytest.approx(1514 / 1448)


def test_rank_that_leaves_first_step_early(tmp_path: Path) -> None:
    """The job's steps end after 9 s and 12 s, although the second one takes the first rank 7 s."""
    (tmp_path / "a.yaml").write_text(NETWORK)
    logs = [(f"w{rank + 1}", make_log(rank, times, [1, 1])) for rank, times in enumerate(([5, 7], [9, 3], [8, 2]))]
    timing = summarise_job(find_timed_job(logs, ByteCounters()), read_programs(tmp_path / "a.yaml")[0].network)
    assert timing and timing.seconds == 3


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("programs: [{run: a, timing_only: true}]\nhorizon: {time: 1 h, target: 80%}", "horizon.target"),
        ("programs: {a: {run: a, timing_only: true}, b: b}", '"b" cannot be compared'),
        ("programs: [{run: a, timing_only: true, metrics: '(?P<loss>.*)'}]", 'remove "metrics"'),
        ("programs: [{run: a, metrics: 'loss (.*)'}]", "no named group"),
        ("programs: [{run: a, date: tomorrow}]", "a date such as"),
    ],
)
def test_rejects_invalid_settings(tmp_path: Path, text: str, message: str) -> None:
    (tmp_path / "a.yaml").write_text(NETWORK + text)
    with pytest.raises(UserError, match=message):
        read_programs(tmp_path / "a.yaml")


def test_option_refuses_target(tmp_path: Path) -> None:
    (tmp_path / "a.yaml").write_text(NETWORK + "horizon: {time: 1 h, target: 80%}")
    result = run_cli(tmp_path, "exec", "a.yaml", "--timing-only", "--", "true")
    assert result.returncode == 2 and "a.yaml:5: horizon.target: timing-only programs compute no" in result.stderr
