"""Tests for the compute service, with real processes and a fake guest kernel."""

import os
import select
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

from testbed.compute.service import ComputeService, ComputeServiceError, ServiceHandles
from testbed.compute.shared_memory import PAGE_SIZE, Job, Slot, SlotLayout, Status
from testbed.network.model import Network, Tcp
from testbed.spec.horizon import Horizon
from testbed.spec.run import AlgorithmConfig, Compute, RunSpec, Workload
from testbed.workload.layout import count_parameters
from testbed.workload.objective import Objective
from tests.support.timeout import TIMEOUT

WORKLOAD = Workload("digits", "softmax", batch_size=8, lr=0.1)
RUN = RunSpec(
    "test", AlgorithmConfig("ssgd", "ssgd"), 3, Network("none", (), (), ("w1", "w2")), Tcp(), WORKLOAD,
    Compute(0.01), Horizon(1, 1, 0.5),
)  # fmt: skip
SLOTS = SlotLayout(2, count_parameters("softmax", "digits"))


class FakeKernel:
    """Python stand-in for the guest's doorbell device."""

    def __init__(self, handles: ServiceHandles, layout: SlotLayout = SLOTS) -> None:
        fd = os.open(handles.shm_path, os.O_RDWR)
        self.slots = layout.map(fd)
        os.close(fd)
        self._handles = handles

    def run_job(self, index: int, kind: Job, **fields: int) -> Slot:
        """Submit a job and wait up to 20 s for the response."""
        slot = self.slots[index]
        slot.header[Slot.KIND] = kind
        slot.floats[Slot.LR] = WORKLOAD.lr
        for field, value in fields.items():
            slot.header[getattr(Slot, field)] = value
        os.write(self._handles.request_fd, struct.pack("I", index))
        with selectors.DefaultSelector() as selector:
            selector.register(self._handles.response_fd, selectors.EVENT_READ)
            assert selector.select(20), "no response from the compute service"
        assert os.read(self._handles.response_fd, 4) == struct.pack("I", index)
        return slot

    def close(self) -> None:
        os.close(self._handles.request_fd)
        os.close(self._handles.response_fd)


@pytest.fixture(scope="module")
def service() -> Iterator[ComputeService]:
    with ComputeService(2) as pool:
        yield pool


@pytest.fixture
def kernel(service: ComputeService, tmp_path: Path) -> FakeKernel:
    return FakeKernel(service.add_guest("g", RUN, tmp_path / "slots", SLOTS))


def collect_messages(service: ComputeService, timeout: float = TIMEOUT, num_finished: int = 2) -> list[dict[str, Any]]:
    """Collect messages until `num_finished` completion messages have arrived or the timeout expires."""
    messages: list[dict[str, Any]] = []
    with selectors.DefaultSelector() as selector:
        for sock in service.sockets:
            selector.register(sock, selectors.EVENT_READ, sock)
        deadline = time.monotonic() + timeout
        while sum("finished" in message for message in messages) < num_finished and time.monotonic() < deadline:
            messages += [service.receive(key.data) for key, _ in selector.select(1)]
    return messages


def test_job_results_match_objective(kernel: FakeKernel) -> None:
    objective = Objective(WORKLOAD, workers=2, seed=3)
    first = kernel.run_job(0, Job.INITIAL, RANK=1)
    assert first.output.tobytes() == objective.initial.tobytes()
    assert first.header[Slot.SAMPLES] == 719
    kernel.slots[0].input[:] = objective.initial
    kernel.slots[0].header[Slot.OFFSET] = 32
    gradient = kernel.run_job(0, Job.GRADIENT, RANK=1, BATCH_SIZE=8)
    expected, loss = objective.gradient(objective.initial, 1, 32)
    assert gradient.output.tobytes() == expected.tobytes()
    assert gradient.floats[Slot.LOSS] == loss
    kernel.slots[2].input[:] = objective.initial
    trained = kernel.run_job(2, Job.TRAIN, RANK=0, STEPS=3, BATCH_SIZE=8, RESET=1)
    assert trained.output.tobytes() == objective.train(objective.initial, 0, 0, 3)[0].tobytes()


def test_reports_evaluation_and_completion(service: ComputeService, kernel: FakeKernel) -> None:
    slot = kernel.slots[1]
    slot.input[:] = 0  # uniform predictions: the loss is ln 10 and argmax is class 0
    slot.text, slot.floats[Slot.TIME] = "server", 12.5
    kernel.run_job(1, Job.SNAPSHOT, VERSION=7, SAMPLES=56)
    kernel.close()
    messages = collect_messages(service)
    row = next(message for message in messages if "accuracy" in message)
    labels = Objective(WORKLOAD, 2, 3).data.test_labels
    assert [row[key] for key in ("guest", "node", "time", "version", "samples")] == ["g", "server", 12.5, 7, 56]
    assert row["loss"] == pytest.approx(np.log(10), abs=1e-6)
    assert row["accuracy"] == np.mean(labels == 0)
    assert [message["guest"] for message in messages if "finished" in message] == ["g", "g"]


@pytest.mark.parametrize("kind", [Job.GRADIENT, Job.SNAPSHOT])
def test_non_finite_model_fails_job(kernel: FakeKernel, kind: Job) -> None:
    kernel.slots[0].input[:] = np.nan
    slot = kernel.run_job(0, kind, RANK=0)
    assert slot.header[Slot.STATUS] == Status.DIVERGED
    assert "failed" in slot.text and ("nan" in slot.text or "not finite" in slot.text)
    kernel.slots[0].input[:] = 0
    assert kernel.run_job(0, Job.GRADIENT, RANK=0).header[Slot.STATUS] == Status.OK


def test_invalid_rank_fails_job(kernel: FakeKernel) -> None:
    kernel.slots[0].input[:] = 0
    slot = kernel.run_job(0, Job.GRADIENT, RANK=9)
    assert slot.header[Slot.STATUS] == Status.FAILED
    assert "gradient failed" in slot.text


def test_reports_killed_process() -> None:
    with ComputeService(2) as service:
        first, second = (service.receive(sock)["pid"] for sock in service.sockets)
        os.kill(second, signal.SIGKILL)
        with pytest.raises(ComputeServiceError, match=f"compute process {second} terminated"):
            service.receive(service.sockets[1])
        os.kill(first, signal.SIGKILL)
        with pytest.raises(ComputeServiceError, match=f"compute process {first} terminated with signal 9"):
            service.receive(service.sockets[0])


@pytest.mark.parametrize("stateful", [False, True])
@pytest.mark.parametrize("size", [1, 1023, 1024, 1025])
def test_slots_are_disjoint_and_page_aligned(tmp_path: Path, size: int, stateful: bool) -> None:
    """Job slots have an input and an output, snapshot slots only an input, and the observer slot neither."""
    layout = SlotLayout(2, size, 2 * size if stateful else 0)
    with (tmp_path / "slots").open("w+b") as file:
        file.truncate(layout.size)
        slots = layout.map(file.fileno())
    vectors = [(slot.input, slot.output, slot.optimiser_state) for slot in slots]
    moments = 2 * size if stateful else 0
    assert [tuple(map(len, arrays)) for arrays in vectors] == [(size, size, moments), (size, 0, 0)] * 2 + [(0, 0, 0)]
    for index, slot in enumerate(slots):
        for position, vector in enumerate(vectors[index]):
            vector[:] = 10 * index + position
        slot.text = f"slot {index}"
        slot.header[:], slot.floats[:] = index, index
    for index, slot in enumerate(slots):
        assert all((vector == 10 * index + position).all() for position, vector in enumerate(vectors[index]))
        assert slot.text == f"slot {index}" and (slot.header == index).all()
        assert layout.get_offset(index) % PAGE_SIZE == 0


@pytest.mark.exhaustive
def test_evaluation_error_fails_only_its_run(service: ComputeService, tmp_path: Path) -> None:
    """The custom model raises an exception in eval mode."""
    (tmp_path / "broken.py").write_text(
        "import torch\n"
        "class Broken(torch.nn.Linear):\n"
        "    def forward(self, x):\n"
        "        return super().forward(x.flatten(1)) if self.training else 1 / 0\n"
        "def net(data):\n"
        "    return Broken(64, 10)\n"
    )
    broken = replace(RUN, workload=replace(WORKLOAD, model=f"{tmp_path}/broken.py:net"))
    kernels = {
        name: FakeKernel(service.add_guest(name, run, tmp_path / name, SLOTS))
        for name, run in (("broken", broken), ("healthy", RUN))
    }
    for kernel in kernels.values():
        kernel.slots[1].input[:] = 0
        assert kernel.run_job(1, Job.SNAPSHOT).header[Slot.STATUS] == Status.OK
        kernel.close()
    messages = collect_messages(service, num_finished=4)
    assert [message["failed"] for message in messages if "failed" in message] == [
        f"evaluation failed: {tmp_path}/broken.py:4: running the model in evaluation mode failed with "
        "ZeroDivisionError: division by zero; it worked in training mode, so test model.training if the two differ"
        ", and check that the test samples are like the training samples"
    ]
    assert [message["guest"] for message in messages if "accuracy" in message] == ["healthy"]


@pytest.mark.slow
def test_submissions_wait_for_a_slow_evaluator(tmp_path: Path) -> None:
    """An evaluation has ten chunks, and an unlimited queue would take a model after each."""
    run = replace(RUN, workload=replace(WORKLOAD, data="fashion-mnist"))
    layout = SlotLayout(2, count_parameters("softmax", "fashion-mnist"))
    with ComputeService(1) as service:
        kernel = FakeKernel(service.add_guest("g", run, tmp_path / "slots", layout), layout)
        num_evaluated = 0
        for version in range(1, 41):
            kernel.run_job(1, Job.SNAPSHOT, VERSION=version)
            while select.select(service.sockets, [], [], 0)[0]:
                num_evaluated += "evaluated" in service.receive(service.sockets[0])
            assert version - num_evaluated <= 10  # eight that wait, the current one and the new one
        kernel.close()
