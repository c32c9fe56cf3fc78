"""Tests for the guest boot check and throughput benchmark of `testbed doctor`."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from testbed.engines.virtual import benchmark
from tests.support.timeout import TIMEOUT

pytestmark = pytest.mark.serial


def test_reports_working_engine_and_throughput(kernel: Path) -> None:
    command = [sys.executable, "-m", "testbed", "doctor", "virtual", "--json"]
    result = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT, check=False)
    assert result.returncode == 0, result.stdout + result.stderr
    report = json.loads(result.stdout)
    assert report["engines"]["virtual"]["works"]
    # Typical throughput is 1 GB/s; allow a factor of ten.
    assert report["machine"]["traffic"] > 1e8
    assert report["machine"]["most_workers"] > 0


@pytest.mark.parametrize(
    ("last_command", "message"),
    [
        ("exec sleep 60", "timed out without a report; last console line: no kernel at all"),
        ("exit 1", "no kernel at all"),
    ],
)
def test_reports_boot_failure(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, last_command: str, message: str) -> None:
    monkeypatch.setattr(benchmark, "BOOT_TIMEOUT", 0.5)
    program = tmp_path / "linux"
    program.write_text(f"#!/bin/sh\necho no kernel at all\n{last_command}\n")
    program.chmod(0o755)
    with pytest.raises(benchmark.BenchmarkError) as error:
        benchmark.measure_throughput(program)
    assert str(error.value) == message
