"""Runs on this machine's own kernel that are killed, or parts of them: it is told, and nothing stays behind."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.orphans import Command, children, clean, control_group, kill, nothing_left, processes_of, wait_until

# No delays, so that kernels without netem can run it.
EXPERIMENT = """
network: {preset: star, workers: 2, links: {rate: 10 Mbit/s, delay: 0 ms}}
workload: {data: digits, model: softmax, batch: 16, lr: 0.1}
compute: {step: 20 ms}
algorithms: [ssgd]
seeds: [1, 2, 3, 4]
horizon: {time: 2 s, evaluate_every: 1 s, target: 99 %}
engine: live
"""
SESSION, COMPUTING = "testbed.engines.live.session", "testbed.compute.process"


@pytest.fixture
def temporary(tmp_path: Path) -> Iterator[Path]:
    """A folder for the temporary files of the test's commands, which has to be empty afterwards."""
    folder = tmp_path / "temporary"
    folder.mkdir()
    with nothing_left(folder):
        yield folder


def training(tmp_path: Path, temporary: Path, experiment: str = EXPERIMENT) -> Command:
    """A command whose first run trains."""
    file = tmp_path / "x.yaml"
    file.write_text(experiment)
    command = Command(file, temporary, "--keep-going")  # how true a busy machine is to the network matters elsewhere
    command.until("training")
    return command


def outcome(tmp_path: Path, seed: int) -> str:
    """The first line of a run's last word."""
    folder = tmp_path / "results" / "x" / "ssgd" / f"seed={seed}"
    (last,) = [path for path in folder.iterdir() if path.name in ("DONE", "FAILED")]
    return last.read_text().partition("\n")[0] if last.name == "FAILED" else "DONE"


def session_of(command: Command) -> int:
    """The first process of the run that goes on; the participants are its children."""
    return next(pid for pid in command.descendants(SESSION) if len(children(pid)) > 1)


def worker_of(command: Command) -> int:
    """One of its workers: beside it, and not beside the server, there is a process that trains."""
    return next(pid for pid in children(session_of(command)) if children(pid))


def test_a_killed_command_is_cleaned_up_after(tmp_path: Path, temporary: Path) -> None:
    command = training(tmp_path, temporary)
    everybody = command.descendants()
    assert os.readlink(f"/proc/{session_of(command)}/ns/net") != os.readlink("/proc/self/ns/net")
    assert {control_group(pid) for pid in everybody} == {control_group("self")}  # so there are none to remove
    assert clean(temporary) == (0, [])  # as the run goes on
    command.kill()
    (folder,) = temporary.iterdir()
    assert wait_until(lambda: not processes_of(temporary), seconds=5)
    assert clean(temporary, "--dry-run") == (0, [f"would remove the folder {folder}"])
    assert clean(temporary) == (0, [f"removed the folder {folder}"])
    assert clean(temporary) == (0, [])


def test_what_is_killed_ends_its_own_run_and_no_other(tmp_path: Path, temporary: Path) -> None:
    (temporary / "wan-testbed-run-before").mkdir()  # of a command that was killed; this one removes it
    command = training(tmp_path, temporary)
    assert not (temporary / "wan-testbed-run-before").exists()
    kill(worker_of(command))
    command.until("failed")
    command.until("training")
    kill(children(worker_of(command))[0])
    command.until("failed")
    command.until("training")
    kill(session_of(command))
    assert command.end() == 1
    assert re.fullmatch(r"RunFailed: w[12] exited unexpectedly \(SIGKILL\)", outcome(tmp_path, 1))
    assert re.search(r"w[12]: .*this worker's training process has ended", outcome(tmp_path, 2))
    assert outcome(tmp_path, 3) == "the session exited without reporting a result"
    assert outcome(tmp_path, 4) == "DONE"


def test_a_killed_compute_process_ends_the_command(tmp_path: Path, temporary: Path) -> None:
    command = training(tmp_path, temporary)
    (computing,) = command.descendants(COMPUTING)
    kill(computing)
    assert command.end() == 1
    reason = f"the compute service died: compute process {computing} ended with signal 9"
    assert [outcome(tmp_path, seed) for seed in (1, 2, 3, 4)] == [reason, *[f"not started: {reason}"] * 3]
