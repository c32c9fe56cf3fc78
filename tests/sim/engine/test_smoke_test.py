"""Tests of the smoke test that precedes runs of custom algorithms."""

from pathlib import Path

import pytest

from tests.support.cli import UNTUNED, run_cli

EXPERIMENT = """
network: {preset: star, workers: 3, links: {bandwidth: 10 Mbit/s, delay: 10 ms}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 20 ms}
algorithms: [%s]
horizon: {time: 1000 s, evaluate_every: 100 s, target: 90%%}
"""
FAILS_LATE = """
from testbed.api import Algorithm, Node, NoHyper


class LateFailure(Algorithm[NoHyper]):
    async def worker(self, node: Node) -> None:
        model = node.initial_model()
        for step in range(1000):
            model = await node.train(model, 1)
            if step == 20 and node.rank == 2:
                {}["momentum"]
"""
BUSY_LOOP = """
from testbed.api import Algorithm, Node, NoHyper


class BusyLoop(Algorithm[NoHyper]):
    async def worker(self, node: Node) -> None:
        print("not an error")
        while node.rank == 0:
            pass
"""
BLOCKING = """
from testbed.api import Algorithm, Node, NoHyper


class Blocking(Algorithm[NoHyper]):
    async def worker(self, node: Node) -> None:
        await node.recv("never sent")
"""
LONG_RUNNING = """
from testbed.api import Algorithm, Node, NoHyper


class LongRunning(Algorithm[NoHyper]):
    async def worker(self, node: Node) -> None:
        seen, model = 0, node.initial_model()
        while seen < 10**9:
            gradient = await node.gradient(model)
            model -= node.lr * gradient.vector / abs(gradient.vector).max()
            seen += node.batch_size
        raise RuntimeError("unreachable in a smoke test")
"""
INVALID_CALL = """
import torch
from testbed.api import Algorithm, Node, NoHyper


class InvalidCall(Algorithm[NoHyper]):
    async def worker(self, node: Node) -> None:
        model = node.initial_model()
        await CALL
"""
BROKEN_HANDLER = """
from testbed.api import Algorithm, Node, NoHyper, PeerLostError


class BrokenHandler(Algorithm[NoHyper]):
    async def worker(self, node: Node) -> None:
        first, *peers = node.workers
        while node.name == first:
            for peer in peers:
                await node.recv("model", peer)
        try:
            while True:
                await node.send(first, "model", node.initial_model())
        except PeerLostError:
            1 / 0
"""


def write_experiment(directory: Path, **algorithms: str) -> None:
    for name, text in algorithms.items():
        (directory / f"{name}.py").write_text(text)
    (directory / "x.yaml").write_text(EXPERIMENT % ", ".join(f"./{name}.py" for name in algorithms))


@pytest.mark.slow
def test_error_is_reported_before_writing_results(tmp_path: Path) -> None:
    """Both commands share the smoke test, so only one waits for the timeout of an algorithm that never yields."""
    for arguments, others in ((["check", "x.yaml"], {}), (["run", "x.yaml", "--engine", "sim"], {"busy": BUSY_LOOP})):
        write_experiment(tmp_path, **others, late=FAILS_LATE)
        result = run_cli(tmp_path, *arguments)
        assert (result.returncode, result.stdout) == (2, "")
        line = f"{tmp_path}/late.py:11: trying the algorithm failed with KeyError: 'momentum'\n"
        assert result.stderr.startswith(f"{line}In a short test with synthetic gradients:\nw3 failed at ")
        assert result.stderr.count("  File ") == 1
        assert result.stderr.endswith("KeyError: 'momentum'\nTo debug it: testbed run x.yaml --engine sim --pdb\n")
    assert not (tmp_path / "results").exists()


@pytest.mark.exhaustive
def test_slow_and_blocking_algorithms_pass(tmp_path: Path) -> None:
    write_experiment(tmp_path, busy=BUSY_LOOP, waits=BLOCKING, long_running=LONG_RUNNING)
    result = run_cli(tmp_path, "check", "x.yaml")
    assert (result.returncode, result.stderr) == (0, UNTUNED)


@pytest.mark.exhaustive
def test_configured_failures_are_not_injected(tmp_path: Path) -> None:
    write_experiment(tmp_path, broken_handler=BROKEN_HANDLER)
    with (tmp_path / "x.yaml").open("a") as file:
        file.write("failures: {w1: 100 ms}\n")
    assert run_cli(tmp_path, "check", "x.yaml").returncode == 0


@pytest.mark.exhaustive
@pytest.mark.parametrize(
    ("call", "message"),
    [
        ("node.train(model[1:], 1)", "expected float32[650], got float32[649]"),  # 64 pixels, 10 classes
        ("node.train(model.astype(float), 1)", "expected float32[650], got float64[650]"),
        ('node.send("sever", "model", model)', "no such node"),
    ],
)
def test_reports_invalid_api_call(call: str, message: str, tmp_path: Path) -> None:
    """The error is detected even though importing PyTorch takes longer than the smoke test's time limit."""
    write_experiment(tmp_path, wrong=INVALID_CALL.replace("CALL", call))
    result = run_cli(tmp_path, "check", "x.yaml")
    assert result.returncode == 2
    assert f"{tmp_path}/wrong.py:9: trying the algorithm failed with " in result.stderr and message in result.stderr
