"""Tests for cleanup after signals and for orphan detection inside a guest."""

import signal
from pathlib import Path

import pytest

from testbed.system.workdirs import WorkDir
from tests.support.guest import SCRIPTS, RunInGuest
from tests.support.orphans import Command, assert_no_leaks

pytestmark = pytest.mark.exhaustive

EXPERIMENT = """
network: {preset: star, workers: 2, links: {bandwidth: 10 Mbit/s, delay: 10 ms}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 20 ms}
algorithms: [ssgd]
seeds: [1, 2]
horizon: {time: 10 h, evaluate_every: 1 min, target: 99%}
"""


@pytest.mark.parametrize(
    ("signum", "times", "reason"),
    [(signal.SIGINT, 5, "KeyboardInterrupt"), (signal.SIGHUP, 1, "KeyboardInterrupt signal 1")],
    ids=["repeated SIGINT", "SIGHUP"],
)
def test_signal_marks_all_runs_as_failed(
    kernel: Path, tmp_path: Path, signum: signal.Signals, times: int, reason: str
) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    (tmp_path / "temporary").mkdir()
    with assert_no_leaks(tmp_path / "temporary"):
        command = Command(tmp_path / "x.yaml", tmp_path / "temporary", "--jobs", "2")
        for _ in range(2):
            command.wait_for_state("training")
        command.signal_group(signum, times)
        assert command.wait() == 130
    for seed in (1, 2):
        failure = (tmp_path / "results" / "x" / "ssgd" / f"seed={seed}" / "FAILED").read_text()
        assert failure.splitlines()[0].strip() == f"interrupted: {reason}"


def test_host_resources_are_not_orphans_in_guest(run_in_guest: RunInGuest, monkeypatch: pytest.MonkeyPatch) -> None:
    """A guest can see the host's files, but not its locks or processes."""
    monkeypatch.setenv("TMPDIR", "/tmp")  # the directory that the guest scans
    workdir = WorkDir()
    try:
        assert run_in_guest(SCRIPTS / "list_orphans.py") == []
    finally:
        workdir.remove()
