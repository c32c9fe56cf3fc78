"""Computing in real time: every worker has a training process beside it, so that the worker itself stays responsive.

The process is forked from the worker's, which has loaded the objective already; the two share the worker's slot. Models
to be evaluated go to the spool, because evaluating takes long and there is no clock to stop.
"""

from __future__ import annotations

import asyncio
import os
import select
import socket
from collections.abc import Sequence
from contextlib import suppress
from typing import NoReturn

from testbed.api import ComputeFailed, Tensor
from testbed.compute.client import SlotComputer
from testbed.compute.job_channel import Bell
from testbed.compute.jobs import Keep, do_job
from testbed.compute.shared_memory import Slot
from testbed.workload.objective import Objective

NICENESS = 5
"""nice value of trainers, which lets the processes that serve the network go first."""


class ImmediateBell(Bell):
    """Does jobs in the calling process: capturing models, and whatever a node needs before the clock runs."""

    def __init__(self, slots: Sequence[Slot], number: int, objective: Objective, keep: Keep) -> None:
        super().__init__(slots[number])
        self._slots, self._objective, self._keep = slots, objective, keep

    def _start(self) -> None:
        do_job(self._objective, self._slots, self.slot.index, self._keep)

    def _block(self) -> None:
        """The job is already done."""


class Trainer(Bell):
    """Has jobs done by a process of its own, which ends with this one."""

    def __init__(self, slots: Sequence[Slot], number: int, objective: Objective) -> None:
        super().__init__(slots[number])
        self._pending = False
        self._socket, theirs = socket.socketpair()
        if os.fork() == 0:
            _train(theirs, slots, number, objective)
        theirs.close()
        self._socket.setblocking(False)

    def _start(self) -> None:
        self._pending = True
        with suppress(BrokenPipeError, ConnectionResetError):  # whoever waits for the job will find out
            self._socket.send(b"!")

    @property
    def busy(self) -> bool:
        return self._pending and not self._replied(0)

    async def done(self) -> None:
        """Wait until the trainer has replied. ComputeFailed if it has ended."""
        if not self._pending:
            return
        loop = asyncio.get_running_loop()
        ready: asyncio.Future[None] = loop.create_future()

        def wake() -> None:
            if not ready.done():
                ready.set_result(None)

        loop.add_reader(self._socket, wake)
        try:
            await ready  # the reply is not read here, so that it is not lost if this is cancelled
        finally:
            loop.remove_reader(self._socket)
        self._block()

    def _block(self) -> None:
        if self._pending:
            self._replied(None)
            self._take_reply(self._socket.recv(1))

    def _replied(self, within: float | None) -> bool:
        """Whether a reply arrives within so many milliseconds; None waits until it does."""
        poll = select.poll()  # `select` itself knows only the first thousand descriptors
        poll.register(self._socket, select.POLLIN)
        return bool(poll.poll(within))

    def _take_reply(self, reply: bytes) -> None:
        self._pending = False
        if not reply:
            raise ComputeFailed("this worker's training process has ended; it may have run out of memory")


def _train(control: socket.socket, slots: Sequence[Slot], number: int, objective: Objective) -> NoReturn:
    """Do one job after the other until the worker is gone."""
    try:
        os.closerange(3, control.fileno())  # open copies of the worker's pipes would hide its end
        os.closerange(control.fileno() + 1, os.sysconf("SC_OPEN_MAX"))
        os.nice(NICENESS)
        while control.recv(1):
            do_job(objective, slots, number, _refuse)
            control.send(b".")
    except (BrokenPipeError, ConnectionResetError, KeyboardInterrupt):
        pass  # the worker has ended
    finally:
        os._exit(0)


def _refuse(shown: object) -> NoReturn:
    raise ValueError("a trainer does not evaluate models")


class RealTimeComputer(SlotComputer):
    """A computer that records how often, and by how much, computing took longer than modelled."""

    def __init__(
        self, slots: Sequence[Slot], number: int, rank: int, tensors: tuple[Tensor, ...], objective: Objective,
        keep: Keep,
    ) -> None:  # fmt: skip
        jobs = Trainer(slots, 2 * number, objective) if rank >= 0 else ImmediateBell(slots, 2 * number, objective, keep)
        super().__init__(slots, rank, tensors, jobs, ImmediateBell(slots, 2 * number + 1, objective, keep))

    async def done(self, due: float | None = None) -> None:
        """`due` is when the job should have been done, on the loop's clock; None if no model says so."""
        clock, numbers, seconds = asyncio.get_running_loop().time, self._jobs.slot.integers, self._jobs.slot.floats
        woke, busy = clock(), self._jobs.busy
        await self._jobs.done()
        numbers[Slot.STEPS_DUE] += 1
        if due is None:
            return
        numbers[Slot.STEPS_LATE] += busy
        seconds[Slot.MODELLED] += due - self._begun
        seconds[Slot.OVERTIME] += clock() - woke
        seconds[Slot.WOKEN_LATE] += max(0.0, woke - due)
        seconds[Slot.WOKEN_LATEST] = max(seconds[Slot.WOKEN_LATEST], woke - due)
