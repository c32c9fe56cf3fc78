"""Printed output, tracebacks and the debugger on the sim engine. The prompts are tested on a pseudo-terminal."""

import os
import pty
import re
import select
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from testbed.record.output import read_output
from testbed.system.suspension import SuspensionDetector, pause_for_user
from tests.support.cli import TIMEOUT, run_without_report
from tests.support.orphans import ROOT

pytestmark = pytest.mark.exhaustive

EXPERIMENT = """
engine: sim
network: {preset: star, workers: 2, links: {bandwidth: 20 Mbit/s, rtt: 20 ms}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 250 ms}
algorithms: [./idea.py]
horizon: {time: 2 s, evaluate_every: 1 s, target: 99%}
"""
ALGORITHM = """
import sys

import numpy as np

from testbed.api import Algorithm


def reshape(model, rows):
    return np.reshape(model, (rows, -1))


class Idea(Algorithm):
    async def worker(self, node):
        model = node.initial_model()
        for step in range(1, 4):
            print("step", end=" ")
            model = await node.train(model, 1)
            print(step, file=sys.stderr)
        node.snapshot(model, 1)
        if node.rank == 1:
            ACTION
"""
MODEL = """
import torch

class Narrow(torch.nn.Linear):
    def forward(self, x):
        print("pixels", x[0].numel())
        breakpoint()
        return super().forward(x.flatten(1))

def build():
    return Narrow(63, 10)
"""


def write_project(directory: Path, action: str) -> None:
    (directory / "x.yaml").write_text(EXPERIMENT)
    (directory / "idea.py").write_text(ALGORITHM.replace("ACTION", action))


class Terminal:
    def __init__(self, fd: int, process: subprocess.Popen[bytes]) -> None:
        self.fd = fd
        self.process = process

    def enter(self, line: str = "") -> str:
        """Type a line, if any, and return the text up to the next prompt or the end of the command."""
        if line:
            os.write(self.fd, f"{line}\n".encode())
        data = b""
        with suppress(OSError):  # the command has closed the terminal
            while b"(Pdb) " not in data:
                assert select.select([self.fd], [], [], TIMEOUT)[0], data
                if not (chunk := os.read(self.fd, 65536)):
                    break
                data += chunk
        return re.sub(r"\x1b\[[0-9;?]*[a-zA-Z]|\r", "", data.decode())


@contextmanager
def open_terminal(directory: Path, *options: str) -> Iterator[Terminal]:
    ours, theirs = pty.openpty()
    command = [sys.executable, "-m", "testbed", "run", "x.yaml", *options]
    env = {**os.environ, "PYTHONPATH": str(ROOT), "TERM": "xterm"}
    with subprocess.Popen(command, cwd=directory, env=env, stdin=theirs, stdout=theirs, stderr=theirs) as process:
        os.close(theirs)
        try:
            yield Terminal(ours, process)
        finally:
            process.kill()
            os.close(ours)


def test_output_has_its_node_and_time(tmp_path: Path) -> None:
    write_project(tmp_path, "print('last', end='')")
    result = run_without_report(tmp_path, "x.yaml")
    assert result.returncode == 0, result.stderr
    path = Path("results/x/idea/seed=1/output.log")
    steps = [(0.25 * step, node, f"step {step}") for step in (1, 2, 3) for node in ("w1", "w2")]
    lines = [(line.time, line.node, line.text) for line in read_output(tmp_path / path)]
    assert sorted(lines) == sorted([*steps, (0.75, "w2", "last")])
    assert str(path) in result.stdout and "0.7500 s w2     | last" in result.stdout


def test_parallel_runs_take_turns_at_breakpoints_and_exceptions(tmp_path: Path) -> None:
    write_project(tmp_path, "breakpoint()\n            reshape(model, 7)")
    events = []
    with open_terminal(tmp_path, "--pdb", "--jobs", "2", "--set", "seeds=1..2") as terminal:
        for command in ("", "c", "c", "c"):
            text = terminal.enter(command)
            ((seed, event),) = re.findall(r"idea seed (\d): (\w+) on w2 at 0.7500 s", text)
            events.append((seed, event))
            assert "| step 3" in text
            if event == "ValueError":
                assert "\n(7, 650)\n" in terminal.enter("p rows, len(model)")  # not in NumPy's frame
                terminal.enter("u")
            assert "\nw2 3\n" in terminal.enter("print(node.name, step)")
        assert "Traceback" not in terminal.enter("q")
        assert terminal.process.wait(TIMEOUT) == 130
    assert set(events) == {(seed, event) for seed in "12" for event in ("breakpoint", "ValueError")}


def test_prompt_does_not_count_towards_timeouts(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(time, "monotonic", lambda: 100.0)
    detector = SuspensionDetector()
    with pause_for_user():
        monkeypatch.setattr(time, "monotonic", lambda: 103.0)
    assert detector.poll() == pytest.approx(3)
    assert detector.poll() == 0


def test_failed_tuning_trial_shows_its_traceback(tmp_path: Path) -> None:
    write_project(tmp_path, "assert node.lr == 0.1")
    result = run_without_report(tmp_path, "x.yaml", "--set", "tune={lr: [0.2, 0.3]}")
    assert result.returncode == 2
    assert "w2 failed at 0.7500 s:" in result.stdout and "--engine sim --pdb" in result.stdout


def test_pdb_on_another_engine_names_the_command(tmp_path: Path) -> None:
    write_project(tmp_path, "pass")
    result = run_without_report(tmp_path, "x.yaml", "--engine", "virtual", "--pdb")
    assert result.returncode == 2
    assert "testbed run x.yaml --engine sim --pdb" in result.stderr
    assert not (tmp_path / "results").exists()


def test_pdb_opens_in_a_model_that_fails_its_dry_run(tmp_path: Path) -> None:
    write_project(tmp_path, "pass")
    (tmp_path / "model.py").write_text(MODEL)
    with open_terminal(tmp_path, "--pdb", "--set", "workload.model=./model.py:build") as terminal:
        assert "pixels 64" in terminal.enter()
        assert re.search(r"\b63\n", terminal.enter("p self.in_features"))  # after the line editor's escape codes
        assert "model.py:8: running the model failed with RuntimeError" in terminal.enter("q")
        assert terminal.process.wait(TIMEOUT) == 2
