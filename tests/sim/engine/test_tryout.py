"""Algorithms of the user's own are tried for a moment before anything is run or written."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.cli import command

EXPERIMENT = """
network: {preset: star, workers: 3, links: {rate: 10 Mbit/s, delay: 10 ms}}
workload: {data: digits, model: softmax, batch: 16, lr: 0.1}
compute: {step: 20 ms}
algorithms: [%s]
horizon: {time: 1000 s, evaluate_every: 100 s, target: 90 %%}
"""
FAILS_LATE = """
from testbed.api import Algorithm, Node, NoHyper


class Late(Algorithm[NoHyper]):
    async def worker(self, node: Node) -> None:
        model = node.initial_model()
        for step in range(1000):
            model = await node.train(model, 1)
            if step == 20 and node.rank == 2:
                {}["momentum"]
"""
BUSY = """
from testbed.api import Algorithm, Node, NoHyper


class Busy(Algorithm[NoHyper]):
    async def worker(self, node: Node) -> None:
        print("not a fault")
        while node.rank == 0:
            pass
"""
WAITS = """
from testbed.api import Algorithm, Node, NoHyper


class Waits(Algorithm[NoHyper]):
    async def worker(self, node: Node) -> None:
        await node.recv("what nobody sends")
"""
NEEDS_SAMPLES = """
from testbed.api import Algorithm, Node, NoHyper


class Patient(Algorithm[NoHyper]):
    async def worker(self, node: Node) -> None:
        seen, model = 0, node.initial_model()
        while seen < 10**9:
            gradient = await node.gradient(model)
            model -= node.lr * gradient.vector / abs(gradient.vector).max()
            seen += node.batch
        raise RuntimeError("not within a second")
"""
WRONG = """
import torch
from testbed.api import Algorithm, Node, NoHyper


class Wrong(Algorithm[NoHyper]):
    async def worker(self, node: Node) -> None:
        model = node.initial_model()
        await CALL
"""
CARELESS = """
from testbed.api import Algorithm, Node, NoHyper, PeerLost


class Careless(Algorithm[NoHyper]):
    async def worker(self, node: Node) -> None:
        first, *others = node.workers
        while node.name == first:
            for other in others:
                await node.recv("model", other)
        try:
            while True:
                await node.send(first, "model", node.initial_model())
        except PeerLost:
            1 / 0
"""


def write(folder: Path, **algorithms: str) -> None:
    for name, text in algorithms.items():
        (folder / f"{name}.py").write_text(text)
    (folder / "x.yaml").write_text(EXPERIMENT % ", ".join(f"./{name}.py" for name in algorithms))


def test_an_error_is_one_message_before_anything_is_written(tmp_path: Path) -> None:
    write(tmp_path, busy=BUSY, late=FAILS_LATE)
    for arguments in (["check", "x.yaml"], ["run", "x.yaml", "--engine", "sim"]):
        done = command(tmp_path, *arguments)
        assert (done.returncode, done.stdout) == (2, "")
        line = f"{tmp_path}/late.py:11: trying the algorithm fails with KeyError: 'momentum'; correct it\n"
        assert done.stderr == line
    assert not (tmp_path / "results").exists()


def test_what_takes_longer_or_waits_passes(tmp_path: Path) -> None:
    write(tmp_path, busy=BUSY, waits=WAITS, patient=NEEDS_SAMPLES)
    done = command(tmp_path, "check", "x.yaml")
    assert (done.returncode, done.stderr) == (0, "")


def test_a_worker_that_the_file_lets_fail_is_there_in_the_first_try(tmp_path: Path) -> None:
    write(tmp_path, careless=CARELESS)
    with (tmp_path / "x.yaml").open("a") as file:
        file.write("failures: {w1: 100 ms}\n")
    assert command(tmp_path, "check", "x.yaml").returncode == 0


@pytest.mark.parametrize(
    ("call", "said"),
    [
        ("node.train(model[1:], 1)", "float32[649]; this workload needs float32[650]"),  # 64 pixels, 10 classes
        ("node.train(model.astype(float), 1)", "float64[650]; this workload needs float32[650]"),
        ('node.send("sever", "model", model)', "no such node"),
    ],
)
def test_a_call_that_can_never_be_right_is_reported(call: str, said: str, tmp_path: Path) -> None:
    """Even in an algorithm that imports PyTorch, which takes longer than the whole try."""
    write(tmp_path, wrong=WRONG.replace("CALL", call))
    done = command(tmp_path, "check", "x.yaml")
    assert done.returncode == 2
    assert f"{tmp_path}/wrong.py:9: trying the algorithm fails with " in done.stderr and said in done.stderr
