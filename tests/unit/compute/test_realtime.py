"""Tests for the real-time training process and the snapshot spool."""

import asyncio
import signal
import socket
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

import numpy as np
import pytest

from testbed.compute.realtime import ProcessChannel
from testbed.compute.replicas import Replicas
from testbed.compute.shared_memory import Job, Slot, SlotLayout
from testbed.compute.snapshot import Snapshot
from testbed.compute.spool import Spool, claim_files, consume_file
from testbed.engines.live.timing_fidelity import TimingMonitor
from testbed.node.process.loop import RealTimeLoop
from testbed.workload.objective import Objective
from tests.support.live_run import make_run
from tests.support.timeout import TIMEOUT


@pytest.fixture(scope="module")
def objective() -> Objective:
    import torch

    torch.set_num_threads(1)
    result = Objective.from_run(make_run())
    result.warm_up()
    return result


@pytest.fixture
def slots(objective: Objective) -> Iterator[list[Slot]]:
    layout = SlotLayout(3, len(objective.initial))
    with tempfile.TemporaryFile() as file:
        file.truncate(layout.size)
        yield layout.map(file.fileno())


def test_child_process_gradient_matches_objective(objective: Objective, slots: list[Slot]) -> None:
    channel = ProcessChannel(slots, 0, objective)
    channel.slot.input[:] = objective.initial
    channel.submit(Job.GRADIENT, rank=1, offset=32, batch_size=16)
    assert np.array_equal(channel.wait(), objective.gradient(objective.initial, 1, 32, 16)[0])


def test_reply_survives_cancellation(objective: Objective, slots: list[Slot]) -> None:
    """The reply and the cancelling message become ready in the same event loop iteration."""
    channel = ProcessChannel(slots, 0, objective)
    reader, writer = socket.socketpair()
    reader.setblocking(False)

    async def run_step() -> None:
        channel.slot.input[:] = objective.initial
        channel.submit(Job.GRADIENT, rank=0, batch_size=16)
        try:
            await channel.wait_async()
        finally:
            channel.wait()

    async def main() -> None:
        loop = asyncio.get_running_loop()
        step = loop.create_task(run_step())

        async def cancel_on_message() -> None:
            await loop.sock_recv(reader, 1)
            step.cancel()

        canceller = loop.create_task(cancel_on_message())
        await asyncio.sleep(0)
        writer.send(b"x")
        time.sleep(0.3)
        await asyncio.wait({step, canceller})

    signal.alarm(TIMEOUT)  # a lost reply would block forever
    with asyncio.Runner(loop_factory=RealTimeLoop) as runner:
        runner.run(main())
    signal.alarm(0)
    assert not channel.busy


def test_run_without_completed_steps_is_degraded(slots: list[Slot]) -> None:
    warnings = TimingMonitor().summarise(slots)["degraded"]
    assert warnings == ["no worker completed a step: the machine is too slow or the run is too short"]
    slots[0].header[Slot.TIMED_STEPS] = 1
    assert TimingMonitor().summarise(slots)["degraded"] == []


def test_spool_round_trip(tmp_path: Path) -> None:
    snapshot = Snapshot("server", 1.5, 7, 320, np.arange(5, dtype=np.float32))
    models = np.arange(10, dtype=np.float32).reshape(2, 5)
    replicas = Replicas(2.0, 640, ("w1", "w2"), (3, 4), models, True)
    spool = Spool(tmp_path, "w1")
    spool.put(snapshot)
    time.sleep(0.01)
    spool.put(replicas)
    result = [consume_file(path) for path in claim_files(tmp_path)]
    assert claim_files(tmp_path) == [] and list(tmp_path.iterdir()) == []
    for before, after in zip((snapshot, replicas), result, strict=True):
        for name, value in vars(before).items():
            assert np.array_equal(getattr(after, name), value), name


def test_missing_spool_is_empty(tmp_path: Path) -> None:
    assert claim_files(tmp_path / "gone") == []
