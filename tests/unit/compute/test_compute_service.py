"""The compute service with real processes and real torch; the test plays the guest's kernel."""

from __future__ import annotations

import os
import selectors
import signal
import struct
import time
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from testbed.compute.service import ComputeService, ServiceDied, ServiceHandles
from testbed.compute.shared_memory import PAGE, Job, Slot, Slots, Status
from testbed.network.model import Network, Tcp
from testbed.spec.horizon import Horizon
from testbed.spec.run import AlgorithmChoice, Compute, RunSpec, Workload
from testbed.workload.layout import dimension
from testbed.workload.objective import Objective

WORKLOAD = Workload("digits", "softmax", batch=8, lr=0.1)
RUN = RunSpec(
    "test", AlgorithmChoice("ssgd", "ssgd"), 3, Network("none", (), (), ("w1", "w2")), Tcp(), WORKLOAD,
    Compute(0.01), Horizon(1, 1, 0.5),
)  # fmt: skip
SLOTS = Slots(2, dimension("softmax", "digits"), remembers=False)


class Kernel:
    """What the doorbell device does, in Python."""

    def __init__(self, handles: ServiceHandles) -> None:
        descriptor = os.open(handles.memory, os.O_RDWR)
        self.slots = SLOTS.map(descriptor)
        os.close(descriptor)
        self._handles = handles

    def do(self, index: int, kind: Job, **numbers: int) -> Slot:
        """Ring and wait for the answer, 20 s at most."""
        slot = self.slots[index]
        slot.integers[Slot.KIND] = kind
        slot.floats[Slot.LR] = WORKLOAD.lr
        for place, value in numbers.items():
            slot.integers[getattr(Slot, place)] = value
        os.write(self._handles.ring, struct.pack("I", index))
        with selectors.DefaultSelector() as selector:
            selector.register(self._handles.answer, selectors.EVENT_READ)
            assert selector.select(20), "no answer from the compute service"
        assert os.read(self._handles.answer, 4) == struct.pack("I", index)
        return slot

    def leave(self) -> None:
        os.close(self._handles.ring)
        os.close(self._handles.answer)


@pytest.fixture(scope="module")
def service() -> Iterator[ComputeService]:
    with ComputeService(2) as running:
        yield running


@pytest.fixture
def kernel(service: ComputeService, tmp_path: Path) -> Kernel:
    return Kernel(service.add_guest("g", RUN, tmp_path / "slots", SLOTS))


def heard(service: ComputeService, seconds: float = 20, enough: int = 2) -> list[dict[str, Any]]:
    """Everything that is said until both processes have finished with the guest, or with several."""
    said: list[dict[str, Any]] = []
    with selectors.DefaultSelector() as selector:
        for sock in service.sockets:
            selector.register(sock, selectors.EVENT_READ, sock)
        limit = time.monotonic() + seconds
        while sum("finished" in one for one in said) < enough and time.monotonic() < limit:
            said += [service.receive(key.data) for key, _ in selector.select(1)]
    return said


def test_jobs_give_what_the_objective_gives(kernel: Kernel) -> None:
    objective = Objective(WORKLOAD, workers=2, seed=3)
    first = kernel.do(0, Job.INITIAL, RANK=1)
    assert first.made.tobytes() == objective.initial.tobytes()
    assert first.integers[Slot.SAMPLES] == 719
    kernel.slots[0].given[:] = objective.initial
    gradient = kernel.do(0, Job.GRADIENT, RANK=1, FIRST=32, BATCH=8)
    expected, loss = objective.gradient(objective.initial, 1, 32)
    assert gradient.made.tobytes() == expected.tobytes()
    assert gradient.floats[Slot.LOSS] == loss
    kernel.slots[2].given[:] = objective.initial
    trained = kernel.do(2, Job.TRAIN, RANK=0, FIRST=0, STEPS=3, BATCH=8, RESET=1)
    assert trained.made.tobytes() == objective.train(objective.initial, 0, 0, 3)[0].tobytes()


def test_snapshots_are_evaluated_and_the_end_is_told(service: ComputeService, kernel: Kernel) -> None:
    slot = kernel.slots[1]
    slot.given[:] = 0  # all classes are equally likely: the loss is ln 10, and class 0 is the answer
    slot.text, slot.floats[Slot.TIME] = "server", 12.5
    kernel.do(1, Job.SNAPSHOT, VERSION=7, SAMPLES=56)
    kernel.leave()
    said = heard(service)
    row = next(one for one in said if "accuracy" in one)
    labels = Objective(WORKLOAD, 2, 3).data.test_labels
    assert (row["guest"], row["node"], row["time"], row["version"], row["samples"]) == (
        "g",
        "server",
        12.5,
        7,
        56,
    )
    assert row["loss"] == pytest.approx(np.log(10), abs=1e-6)
    assert row["accuracy"] == np.mean(labels == 0)
    assert [one["guest"] for one in said if "finished" in one] == ["g", "g"]


@pytest.mark.parametrize("kind", [Job.GRADIENT, Job.SNAPSHOT])
def test_numbers_that_are_not_finite_are_a_failed_job(kernel: Kernel, kind: Job) -> None:
    kernel.slots[0].given[:] = np.nan
    slot = kernel.do(0, kind, RANK=0)
    assert slot.integers[Slot.STATUS] == Status.FAILED
    assert "failed" in slot.text and ("nan" in slot.text or "not finite" in slot.text)
    kernel.slots[0].given[:] = 0
    assert kernel.do(0, Job.GRADIENT, RANK=0).integers[Slot.STATUS] == Status.OK


def test_a_rank_that_does_not_exist_is_a_failed_job(kernel: Kernel) -> None:
    kernel.slots[0].given[:] = 0
    slot = kernel.do(0, Job.GRADIENT, RANK=9)
    assert slot.integers[Slot.STATUS] == Status.FAILED
    assert "gradient failed" in slot.text


def test_a_dead_process_is_noticed_and_named() -> None:
    with ComputeService(2) as service:
        first, second = (service.receive(sock)["pid"] for sock in service.sockets)
        os.kill(second, signal.SIGKILL)
        with pytest.raises(ServiceDied, match=f"compute process {second} ended"):
            service.receive(service.sockets[1])
        os.kill(first, signal.SIGKILL)
        with pytest.raises(ServiceDied, match=f"compute process {first} ended with signal 9"):
            service.receive(service.sockets[0])


@pytest.mark.parametrize("remembers", [False, True])
@pytest.mark.parametrize("size", [1, 1023, 1024, 1025])
def test_slots_do_not_overlap_and_start_on_pages(tmp_path: Path, size: int, remembers: bool) -> None:
    """Of two nodes and the spectator: jobs are given and make vectors, snapshots are given, the last has neither."""
    plan = Slots(2, size, remembers)
    with (tmp_path / "slots").open("w+b") as file:
        file.truncate(plan.size)
        slots = plan.map(file.fileno())
    vectors = [(slot.given, slot.made, slot.moments) for slot in slots]
    moments = 2 * size * remembers
    assert [tuple(map(len, three)) for three in vectors] == [(size, size, moments), (size, 0, 0)] * 2 + [(0, 0, 0)]
    for number, slot in enumerate(slots):
        for place, vector in enumerate(vectors[number]):
            vector[:] = 10 * number + place
        slot.text = f"slot {number}"
        slot.integers[:], slot.floats[:] = number, number
    for number, slot in enumerate(slots):
        assert all((vector == 10 * number + place).all() for place, vector in enumerate(vectors[number]))
        assert slot.text == f"slot {number}" and (slot.integers == number).all()
        assert plan.offset(number) % PAGE == 0


def test_a_model_that_cannot_be_evaluated_fails_its_own_run_only(service: ComputeService, tmp_path: Path) -> None:
    """One that breaks whenever it is not training."""
    (tmp_path / "odd.py").write_text(
        "import torch\n"
        "class Odd(torch.nn.Linear):\n"
        "    def forward(self, x):\n"
        "        return super().forward(x.flatten(1)) if self.training else 1 / 0\n"
        "def net(data):\n"
        "    return Odd(64, 10)\n"
    )
    odd = replace(RUN, workload=replace(WORKLOAD, model=f"{tmp_path}/odd.py:net"))
    kernels = {
        name: Kernel(service.add_guest(name, run, tmp_path / name, SLOTS))
        for name, run in (("odd", odd), ("well", RUN))
    }
    for kernel in kernels.values():
        kernel.slots[1].given[:] = 0
        assert kernel.do(1, Job.SNAPSHOT).integers[Slot.STATUS] == Status.OK
        kernel.leave()
    said = heard(service, enough=4)
    assert [one["failed"] for one in said if "failed" in one] == [
        "evaluating failed: ZeroDivisionError: division by zero"
    ]
    assert [one["guest"] for one in said if "accuracy" in one] == ["well"]
