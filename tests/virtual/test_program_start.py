"""The time at which programs start depends on the seed, and on nothing that happens in the guest before."""

from dataclasses import replace
from pathlib import Path

import pytest

from testbed.engines.programs.prepare import prepare_programs
from testbed.engines.programs.supervisor import OutputLine, run_programs
from testbed.engines.virtual import guest
from testbed.runner.programs import read_programs
from tests.support.timeout import TIMEOUT

pytestmark = pytest.mark.exhaustive

EXPERIMENT = """
network: {preset: star, workers: 2, links: {bandwidth: 10 Mbit/s, rtt: 40 ms}}
programs: [{run: "grep -m 1 '^now at' /proc/timer_list; od -N8 /dev/urandom", on: w1}]
"""
TICK = 10_000_000
"""Nanoseconds between the guest's timer interrupts."""


def start_program(kernel: Path, directory: Path, seed: int) -> tuple[int, str]:
    """Return the guest's monotonic clock in nanoseconds and some random bytes, as a program first sees them."""
    file = directory / "start.yaml"
    file.write_text(EXPERIMENT)
    run, (entry,) = read_programs(file)
    run = replace(run, algorithm=entry, seed=seed)
    lines: list[OutputLine] = []
    programs = prepare_programs(entry.programs, run, str(directory))
    run_programs(kernel, run, programs, str(directory), timeout=TIMEOUT, on_line=lines.append)
    return int(lines[0].text.split()[2]), lines[1].text


def test_start_depends_on_the_seed_but_not_on_imports(
    kernel: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    first = start_program(kernel, tmp_path, seed=1)
    second = start_program(kernel, tmp_path, seed=2)
    assert abs(first[0] % TICK - second[0] % TICK) > 100_000

    # Failed system calls take virtual time, so this delays the session as further imports would.
    python_path = "".join(f"/missing{index}:" for index in range(100)) + guest.build_python_path()
    monkeypatch.setattr(guest, "build_python_path", lambda: python_path)
    assert start_program(kernel, tmp_path, seed=1) == first
