"""Tests of the summary line of `testbed exec`."""

import pytest

from testbed.engines.programs.supervisor import ProgramResult
from testbed.terminal.program_output import format_outcome


@pytest.mark.parametrize(("seconds", "duration"), [(0.000557568, "0.6 ms"), (15.0123, "15.012 s")])
def test_reports_duration_and_traffic(seconds: float, duration: str) -> None:
    outcome = ProgramResult({"w1": 0, "w2": 0}, {"w1": 0.0, "w2": seconds}, total_bytes=1_250_000)
    assert format_outcome(outcome) == f"2 programs finished in {duration} (virtual time); WAN traffic: 1.250 MB"
