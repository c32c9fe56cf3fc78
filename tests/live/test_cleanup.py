"""Tests of failure reporting and cleanup when the processes of a live run are killed."""

import os
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.orphans import (
    Command,
    assert_no_leaks,
    clean,
    find_processes,
    kill,
    list_children,
    read_cgroup,
    wait_until,
)

# No delays, so that kernels without netem can run it.
EXPERIMENT = """
network: {preset: star, workers: 2, links: {bandwidth: 10 Mbit/s, delay: 0 ms}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 20 ms}
algorithms: [ssgd]
seeds: [1, 2, 3, 4]
horizon: {time: 2 s, evaluate_every: 1 s, target: 99%}
engine: live
"""
SESSION_MODULE, COMPUTE_MODULE = "testbed.engines.live.session", "testbed.compute.process"


@pytest.fixture
def temp_root(tmp_path: Path) -> Iterator[Path]:
    """A temporary directory that must be empty after the test."""
    folder = tmp_path / "temporary"
    folder.mkdir()
    with assert_no_leaks(folder):
        yield folder


def start_training(tmp_path: Path, temp_root: Path, experiment: str = EXPERIMENT) -> Command:
    """Start `testbed run` and wait until its first run is training."""
    file = tmp_path / "x.yaml"
    file.write_text(experiment)
    command = Command(file, temp_root, "--keep-going")  # network fidelity is tested elsewhere
    command.wait_for_state("training")
    return command


def read_outcome(tmp_path: Path, seed: int) -> str:
    """Return "DONE", or the first line of the run's FAILED file."""
    folder = tmp_path / "results" / "x" / "ssgd" / f"seed={seed}"
    (marker,) = [path for path in folder.iterdir() if path.name in ("DONE", "FAILED")]
    return marker.read_text().partition("\n")[0] if marker.name == "FAILED" else "DONE"


def find_session(command: Command) -> int:
    """Return the PID of the active session, which is the parent of the participants."""
    return next(pid for pid in command.find_descendants(SESSION_MODULE) if len(list_children(pid)) > 1)


def find_worker(command: Command) -> int:
    """Return the PID of a worker. Unlike the server, a worker has a training subprocess."""
    return next(pid for pid in list_children(find_session(command)) if list_children(pid))


def test_cleans_up_after_killed_command(tmp_path: Path, temp_root: Path) -> None:
    command = start_training(tmp_path, temp_root)
    pids = command.find_descendants()
    assert os.readlink(f"/proc/{find_session(command)}/ns/net") != os.readlink("/proc/self/ns/net")
    assert {read_cgroup(pid) for pid in pids} == {read_cgroup("self")}  # no cgroups to remove
    assert clean(temp_root) == (0, [])  # the run is still active
    command.kill()
    (folder,) = temp_root.iterdir()
    assert wait_until(lambda: not find_processes(temp_root), seconds=5)
    assert clean(temp_root, "--dry-run") == (0, [f"would remove directory {folder}"])
    assert clean(temp_root) == (0, [f"removed directory {folder}"])
    assert clean(temp_root) == (0, [])


def test_killed_process_fails_only_its_run(tmp_path: Path, temp_root: Path) -> None:
    (temp_root / "wan-testbed-run-before").mkdir()  # an orphan, which the next command removes
    command = start_training(tmp_path, temp_root)
    assert not (temp_root / "wan-testbed-run-before").exists()
    kill(find_worker(command))
    command.wait_for_state("failed")
    command.wait_for_state("training")
    kill(list_children(find_worker(command))[0])
    command.wait_for_state("failed")
    command.wait_for_state("training")
    kill(find_session(command))
    assert command.wait() == 1
    assert re.fullmatch(r"RunError: w[12] exited unexpectedly \(SIGKILL\)", read_outcome(tmp_path, 1))
    assert re.search(r"w[12]: .*the worker's training process exited", read_outcome(tmp_path, 2))
    assert read_outcome(tmp_path, 3) == "the session exited without reporting a result"
    assert read_outcome(tmp_path, 4) == "DONE"


def test_killed_compute_process_fails_all_runs(tmp_path: Path, temp_root: Path) -> None:
    command = start_training(tmp_path, temp_root)
    (compute_pid,) = command.find_descendants(COMPUTE_MODULE)
    kill(compute_pid)
    assert command.wait() == 1
    reason = f"the compute service died: compute process {compute_pid} terminated with signal 9"
    assert [read_outcome(tmp_path, seed) for seed in (1, 2, 3, 4)] == [reason, *[f"not started: {reason}"] * 3]
