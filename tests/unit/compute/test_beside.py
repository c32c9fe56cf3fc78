"""The process that trains beside a worker, and the folder through which models come to be evaluated."""

from __future__ import annotations

import asyncio
import signal
import socket
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

import numpy as np
import pytest

from testbed.compute.realtime import Trainer
from testbed.compute.replicas import Replicas
from testbed.compute.shared_memory import Job, Slot, Slots
from testbed.compute.snapshot import Snapshot
from testbed.compute.spool import Spool, claim, take
from testbed.engines.live.timing_fidelity import Punctuality
from testbed.node.loop import RealTimeLoop
from testbed.workload.objective import Objective
from tests.live.small import small


@pytest.fixture(scope="module")
def objective() -> Objective:
    import torch

    torch.set_num_threads(1)
    found = Objective.of(small())
    found.warm_up()
    return found


@pytest.fixture
def slots(objective: Objective) -> Iterator[list[Slot]]:
    layout = Slots(3, len(objective.initial), False)
    with tempfile.TemporaryFile() as file:
        file.truncate(layout.size)
        yield layout.map(file.fileno())


def test_the_gradient_is_the_one_computed_here(objective: Objective, slots: list[Slot]) -> None:
    trainer = Trainer(slots, 0, objective)
    trainer.slot.given[:] = objective.initial
    trainer.ring(Job.GRADIENT, rank=1, first=32, batch=16)
    assert np.array_equal(trainer.wait(), objective.gradient(objective.initial, 1, 32, 16)[0])


def test_an_answer_is_not_lost_when_its_job_is_cancelled(objective: Objective, slots: list[Slot]) -> None:
    """A worker that was held up finds both at once: the answer, and the message that ends the step."""
    trainer = Trainer(slots, 0, objective)
    near, far = socket.socketpair()
    near.setblocking(False)

    async def job() -> None:
        trainer.slot.given[:] = objective.initial
        trainer.ring(Job.GRADIENT, rank=0, batch=16)
        try:
            await trainer.done()
        finally:
            trainer.wait()

    async def main() -> None:
        loop = asyncio.get_running_loop()
        step = loop.create_task(job())

        async def message() -> None:
            await loop.sock_recv(near, 1)
            step.cancel()

        ending = loop.create_task(message())
        await asyncio.sleep(0)
        far.send(b"x")
        time.sleep(0.3)
        await asyncio.wait({step, ending})

    signal.alarm(20)  # a lost answer is waited for without end
    with asyncio.Runner(loop_factory=RealTimeLoop) as runner:
        runner.run(main())
    signal.alarm(0)
    assert not trainer.busy


def test_a_run_without_a_finished_step_is_marked(slots: list[Slot]) -> None:
    marks = Punctuality().verdict(slots)["degraded"]
    assert marks == ["no worker had finished a step when the run was over: machine too slow, or run too short"]
    slots[0].integers[Slot.STEPS_DUE] = 1
    assert Punctuality().verdict(slots)["degraded"] == []


def test_models_come_out_of_the_spool_as_they_went_in(tmp_path: Path) -> None:
    snapshot = Snapshot("server", 1.5, 7, 320, np.arange(5, dtype=np.float32))
    models = np.arange(10, dtype=np.float32).reshape(2, 5)
    replicas = Replicas(2.0, 640, ("w1", "w2"), (3, 4), models, True)
    spool = Spool(tmp_path, "w1")
    spool.keep(snapshot)
    time.sleep(0.01)
    spool.keep(replicas)
    found = [take(path) for path in claim(tmp_path)]
    assert claim(tmp_path) == [] and list(tmp_path.iterdir()) == []
    for before, after in zip((snapshot, replicas), found, strict=True):
        for name, value in vars(before).items():
            assert np.array_equal(getattr(after, name), value), name


def test_a_spool_whose_run_has_failed_is_empty(tmp_path: Path) -> None:
    assert claim(tmp_path / "gone") == []
