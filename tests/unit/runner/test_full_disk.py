"""Tests of a full disk and of the files that a killed command leaves behind."""

import os
import signal
import subprocess
import sys
import time

import pytest

from tests.support.cli import run_without_report
from tests.support.timeout import TIMEOUT

pytestmark = pytest.mark.exhaustive

EXPERIMENT = """
network: {preset: star, workers: 4, links: {bandwidth: 20 Mbit/s, rtt: 40 ms}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 40 ms}
algorithms: [fedavg]
seeds: 1..3
horizon: {time: %s, evaluate_every: 1 s, target: 80%%}
engine: sim
"""


def test_says_that_the_disk_is_full_and_resumes(tmp_path):
    (tmp_path / "x.yaml").write_text(EXPERIMENT % "2 s")
    (tmp_path / "results").mkdir()
    script = 'mount -t tmpfs -o size=100k none results || exit; "$@"; echo "exit $?"; '
    script += 'mount -o remount,size=30m results; "$@"'
    command = [
        "unshare",
        "-rm",
        "sh",
        "-c",
        script,
        "sh",
        sys.executable,
        "-m",
        "testbed",
        "run",
        "x.yaml",
        "--jobs",
        "1",
    ]
    result = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=TIMEOUT, check=False)
    if "exit " not in result.stdout:
        pytest.skip(f"cannot mount a small file system: {result.stderr}")
    first, second = result.stdout.split("exit 1\n")
    assert result.returncode == 0 and result.stderr.count("the disk is full. Free some space and repeat") == 1
    assert 0 < first.count(": done") < 3 and first.count(": done") + second.count(": done") == 3


def test_removes_the_socket_directory_of_a_killed_command(tmp_path_factory):
    root = tmp_path_factory.mktemp("k")  # socket paths are limited to 107 bytes
    (root / "long.yaml").write_text(EXPERIMENT % "10 h")
    (root / "short.yaml").write_text(EXPERIMENT % "1 s")
    command = [sys.executable, "-m", "testbed", "run", "long.yaml"]
    with subprocess.Popen(command, cwd=root, env={**os.environ, "TMPDIR": str(root)}, process_group=0) as process:
        deadline = time.monotonic() + TIMEOUT
        while not list(root.glob("pymp-*/owner")) and time.monotonic() < deadline:
            time.sleep(0.05)
        os.killpg(process.pid, signal.SIGKILL)
    (orphan,) = root.glob("pymp-*")
    assert run_without_report(root, "short.yaml", TMPDIR=str(root)).returncode == 0
    assert not orphan.exists()
