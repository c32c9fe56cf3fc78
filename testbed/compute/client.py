"""A node's side of the compute service: fill a slot, ring, wait. A guest's clock is stopped meanwhile."""

from __future__ import annotations

import asyncio
import os
import struct
from collections.abc import Sequence

from testbed.api import Tensor, Vector
from testbed.compute.job_channel import Bell
from testbed.compute.shared_memory import Job, Slot, Slots
from testbed.spec.run import RunSpec

DOORBELL = "/dev/doorbell"
SHARED = "/dev/mmapper"


def open_slots(slots: Slots) -> list[Slot]:
    """Map the shared slots in a guest."""
    descriptor = os.open(SHARED, os.O_RDWR)
    try:
        return slots.map(descriptor)
    finally:
        os.close(descriptor)


def host_clock() -> tuple[int, int]:
    """Return for how many nanoseconds this guest was held so far, and the host's clock. For profiles only."""
    descriptor = os.open(DOORBELL, os.O_RDWR)
    try:
        held, now = struct.unpack("QQ", os.read(descriptor, 16))
        return held, now
    finally:
        os.close(descriptor)


class Doorbell(Bell):
    """A guest's doorbell to the compute service on the host."""

    stops_clock = True

    def __init__(self, slot: Slot) -> None:
        super().__init__(slot)
        self._number = struct.pack("I", slot.index)
        self._descriptor = os.open(DOORBELL, os.O_RDWR)

    def _start(self) -> None:
        os.write(self._descriptor, self._number)

    def _block(self) -> None:
        os.read(self._descriptor, 4)


def processed(slots: Sequence[Slot]) -> int:
    """Return how many samples all workers have processed: each keeps its own count in its first slot."""
    return sum(int(slot.integers[Slot.SAMPLES]) for slot in slots[:-1:2])


class Spectator:
    """Captures all replicas at once, through the last slot, which belongs to no node; `bell` is that slot's."""

    def __init__(self, run: RunSpec, slots: Sequence[Slot], bell: Bell) -> None:
        self._run, self._slots, self._bell = run, slots, bell

    def capture_replicas(self, time: float, final: bool = False) -> None:
        """Have the current replicas kept and evaluated; a guest's clock is stopped until they are kept.

        `final` replicas are always evaluated one by one too. ComputeFailed if one holds numbers that are not finite.
        """
        replicas = [slot for slot in self._slots if slot.integers[Slot.KIND] == Job.REPLICA]
        dead = self._run.failed_hosts(time)
        for slot in replicas:
            if slot.text in dead:  # its model no longer changes, and no longer counts
                slot.integers[Slot.KIND] = 0
        if not any(slot.integers[Slot.KIND] for slot in replicas):
            return
        self._bell.slot.floats[Slot.TIME] = time
        self._bell.slot.integers[Slot.SAMPLES] = processed(self._slots)
        self._bell.ring(Job.REPLICAS, steps=self._run.evaluates_each_worker(self._run.horizon.time if final else time))
        self._bell.wait()
        self._bell.slot.integers[Slot.SHOWN] += 1

    def target_reached(self) -> bool:
        """Whether a model so far is as good as the target; a guest's clock is stopped until all are evaluated.

        Elsewhere only the models evaluated by now count.
        """
        numbers = self._bell.slot.integers
        shown = sum(int(slot.integers[Slot.SHOWN]) for slot in self._slots)
        while self._bell.stops_clock and numbers[Slot.EVALUATED] < shown:
            self._bell.ring(Job.SETTLE)
            self._bell.wait()
        return bool(numbers[Slot.REACHED])

    def report_fullest_ports(self, used: Sequence[float | None]) -> None:
        """Leave the numbers of the ports with the highest recent utilisation for `testbed.compute.live_status`."""
        last, shares = self._bell.slot, [share or 0.0 for share in used]
        fullest = sorted(range(len(shares)), key=shares.__getitem__, reverse=True)[: len(last.integers[Slot.PORTS])]
        last.integers[Slot.PORTS][: len(fullest)] = fullest
        last.floats[Slot.USED][: len(fullest)] = [shares[port] for port in fullest]


class SlotComputer:
    """`testbed.compute.backend.Computer` over a node's two slots.

    `rank` is a worker's rank, or -1. `jobs` and `snapshots` are the bells of the two slots.
    """

    def __init__(
        self, slots: Sequence[Slot], rank: int, tensors: tuple[Tensor, ...], jobs: Bell, snapshots: Bell
    ) -> None:  # fmt: skip
        self._slots, self._rank, self.tensors = slots, rank, tensors
        self._jobs, self._snapshots = jobs, snapshots
        self._jobs.ring(Job.INITIAL, rank=rank)
        self.initial = self._jobs.wait().copy()
        self.samples = int(self._jobs.slot.integers[Slot.SAMPLES])
        self._jobs.slot.integers[Slot.SAMPLES] = 0  # from here on: samples processed by this node
        self._begun = 0.0

    def begin(self, kind: Job, model: Vector, first: int, batch: int, steps: int, reset: bool, lr: float) -> None:
        self._begun = asyncio.get_running_loop().time()  # the loop's time, since reading the clock would advance it
        self._jobs.slot.given[:] = model
        self._jobs.slot.integers[Slot.PROCESSED] = self.processed
        self._jobs.ring(kind, rank=self._rank, first=first, steps=steps, batch=batch, reset=reset, lr=lr)

    async def done(self, due: float | None = None) -> None:
        await self._jobs.done()

    def collect(self) -> tuple[Vector, float]:
        vector = self._jobs.wait().copy()
        return vector, float(self._jobs.slot.floats[Slot.LOSS])

    @property
    def cost(self) -> float:
        return float(self._jobs.slot.floats[Slot.COST])

    @property
    def processed(self) -> int:
        return processed(self._slots)

    def count(self, samples: int) -> None:
        self._jobs.slot.integers[Slot.SAMPLES] += samples
        self._jobs.slot.floats[Slot.BUSY] += asyncio.get_running_loop().time() - self._begun

    def submit_snapshot(self, node: str, time: float, version: int, model: Vector, samples: int | None = None) -> None:
        slot = self._snapshots.slot
        slot.given[:] = model
        slot.text = node
        slot.floats[Slot.TIME] = time
        slot.integers[Slot.VERSION] = version
        slot.integers[Slot.SAMPLES] = self.processed if samples is None else samples
        self._snapshots.ring(Job.SNAPSHOT)
        self._snapshots.wait()
        slot.integers[Slot.SHOWN] += 1

    def set_replica(self, node: str, time: float, version: int, model: Vector) -> None:
        slot = self._snapshots.slot
        slot.set_given(model)
        slot.text = node
        slot.integers[Slot.VERSION] = version
        slot.integers[Slot.KIND] = Job.REPLICA
