"""`testbed doctor` with a guest: it boots, and carries traffic for as long as it takes to tell how fast."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest

from testbed.engines.virtual import benchmark


def test_the_default_engine_works_and_its_speed_is_told(kernel: Path) -> None:
    command = [sys.executable, "-m", "testbed", "doctor", "virtual", "--json"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    told = json.loads(done.stdout)
    assert told["engines"]["virtual"]["works"]
    # A gigabyte costs about a second; ten times slower would be news.
    assert told["machine"]["traffic"] > 1e8
    assert told["machine"]["most_workers"] > 0


@pytest.mark.parametrize(
    ("end", "why"),
    [
        ("exec sleep 60", "timed out without a report; last console line: no kernel at all"),
        ("exit 1", "no kernel at all"),
    ],
)
def test_a_guest_that_does_not_boot(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, end: str, why: str) -> None:
    monkeypatch.setattr(benchmark, "TIMEOUT", 0.5)
    program = tmp_path / "linux"
    program.write_text(f"#!/bin/sh\necho no kernel at all\n{end}\n")
    program.chmod(0o755)
    with pytest.raises(benchmark.NoGuest) as told:
        benchmark.speed(program)
    assert str(told.value) == why
