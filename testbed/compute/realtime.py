"""Compute backend for real-time runs.

Each worker forks a training process after loading the objective, which keeps its event loop responsive. The two
processes share the worker's slot. Evaluation is slow and the clock cannot be paused, so snapshots are spooled.
"""

import asyncio
import os
import select
import socket
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import NoReturn

from testbed.api import ComputeError, Tensor
from testbed.compute.client import SlotBackend
from testbed.compute.job_channel import JobChannel
from testbed.compute.jobs import SnapshotSink, run_job
from testbed.compute.shared_memory import Slot, Status
from testbed.compute.threads import use_threads
from testbed.workload.objective import Objective

ObjectiveLoader = Callable[[], Objective]
NICENESS = 5
"""Nice increment of training processes, which gives priority to network I/O."""


class InlineChannel(JobChannel):
    """Job channel that runs jobs in the calling process. Used for snapshots and initialisation."""

    def __init__(self, slots: Sequence[Slot], index: int, objective: Objective, sink: SnapshotSink) -> None:
        super().__init__(slots[index])
        self._slots, self._objective, self._sink = slots, objective, sink

    def _start(self) -> None:
        run_job(self._objective, self._slots, self.slot.index, self._sink)

    def _block(self) -> None:
        """Return immediately, since jobs run synchronously."""


class ProcessChannel(JobChannel):
    """Job channel to a child process that exits with its parent.

    Given a function, the child loads the objective itself. A GPU requires this, as CUDA does not survive a fork.
    """

    def __init__(self, slots: Sequence[Slot], index: int, objective: Objective | ObjectiveLoader) -> None:
        super().__init__(slots[index])
        self._pending = False
        self._socket, child_socket = socket.socketpair()
        if os.fork() == 0:
            _train(child_socket, slots, index, objective)
        child_socket.close()
        self._socket.setblocking(False)

    def _start(self) -> None:
        self._pending = True
        with suppress(BrokenPipeError, ConnectionResetError):  # reported when the job is awaited
            self._socket.send(b"!")

    @property
    def busy(self) -> bool:
        return self._pending and not self._poll(0)

    async def wait_async(self) -> None:
        """Wait for the training process to reply.

        Raises:
            ComputeError: If the process has exited.
        """
        if not self._pending:
            return
        loop, readable = asyncio.get_running_loop(), asyncio.Event()
        loop.add_reader(self._socket, readable.set)
        try:
            await readable.wait()  # leave the reply unread so that cancellation cannot lose it
        finally:
            loop.remove_reader(self._socket)
        self._block()

    def _block(self) -> None:
        if self._pending:
            self._poll(None)
            reply = self._socket.recv(1)
            self._pending = False
            if not reply:
                raise ComputeError("the worker's training process exited; it may have run out of memory")

    def _poll(self, timeout_ms: float | None) -> bool:
        """Return whether a reply arrives within the timeout. None blocks until it does."""
        poll = select.poll()  # select() is limited to FD_SETSIZE descriptors
        poll.register(self._socket, select.POLLIN)
        return bool(poll.poll(timeout_ms))


def _train(
    control: socket.socket, slots: Sequence[Slot], index: int, objective: Objective | ObjectiveLoader
) -> NoReturn:
    """Run jobs until the worker exits."""
    try:
        os.closerange(3, control.fileno())  # duplicates of the worker's pipes would suppress EOF
        os.closerange(control.fileno() + 1, os.sysconf("SC_OPEN_MAX"))
        os.nice(NICENESS)
        while control.recv(1):
            try:
                objective = objective() if callable(objective) else objective
            except Exception as error:  # reported as the result of the job
                slots[index].header[Slot.STATUS] = Status.FAILED
                slots[index].text = f"loading the workload failed: {type(error).__name__}: {error}"
            else:
                with use_threads(objective.threads):
                    run_job(objective, slots, index, _reject_snapshot)
            control.send(b".")
    except BrokenPipeError, ConnectionResetError, KeyboardInterrupt:
        pass  # the worker has exited
    finally:
        os._exit(0)


def _reject_snapshot(snapshot: object) -> NoReturn:
    raise ValueError("a training process cannot evaluate models")


class RealTimeBackend(SlotBackend):
    """Compute backend that records how often and by how much jobs overrun their modelled time."""

    def __init__(
        self, slots: Sequence[Slot], index: int, rank: int, tensors: tuple[Tensor, ...], objective: Objective,
        sink: SnapshotSink, jobs: JobChannel | None = None,
    ) -> None:  # fmt: skip
        """Create the backend. By default, a worker's `jobs` run in a fork of this process."""
        slot = 2 * index
        objective.warm_up_optimiser(objective.initial)
        if jobs is None:
            jobs = ProcessChannel(slots, slot, objective) if rank >= 0 else InlineChannel(slots, slot, objective, sink)
        super().__init__(slots, rank, tensors, jobs, InlineChannel(slots, slot + 1, objective, sink))

    def add_busy_time(self, seconds: float) -> None:
        """Count part of a step as a job that cannot overrun."""
        super().add_busy_time(seconds)
        self._jobs.slot.header[Slot.TIMED_STEPS] += 1
        self._jobs.slot.floats[Slot.MODELLED_TIME] += seconds

    async def wait(self, due: float | None = None) -> None:
        """Wait for the job and record any overrun of `due`, its modelled completion time on the loop's clock."""
        clock, counters, timings = asyncio.get_running_loop().time, self._jobs.slot.header, self._jobs.slot.floats
        wake_time, busy = clock(), self._jobs.busy
        await self._jobs.wait_async()
        counters[Slot.TIMED_STEPS] += 1
        if due is None:
            return
        counters[Slot.LATE_STEPS] += busy
        timings[Slot.MODELLED_TIME] += due - self._start_time
        timings[Slot.OVERRUN] += clock() - wake_time
        timings[Slot.WAKE_LATENCY] += max(0.0, wake_time - due)
        timings[Slot.MAX_WAKE_LATENCY] = max(timings[Slot.MAX_WAKE_LATENCY], wake_time - due)
