"""Compute backend of guests: jobs execute on the host while virtual time is paused."""

from __future__ import annotations

from collections.abc import Callable

from testbed.api import Tensor
from testbed.compute.backend import Computer
from testbed.compute.client import Doorbell, SlotComputer, open_slots
from testbed.compute.shared_memory import Slot, Slots
from testbed.engines.emulated.context import Computing
from testbed.node.placement import Place


class GuestComputing(Computing):
    """Provider that submits jobs to the compute service through shared memory."""

    def slots(self, layout: Slots) -> list[Slot]:
        return open_slots(layout)

    def computer(self, slots: list[Slot], tensors: tuple[Tensor, ...]) -> Callable[[Place], Computer]:
        def create(node: Place) -> Computer:
            jobs, snapshots = (Doorbell(slots[2 * node.number + offset]) for offset in (0, 1))
            return SlotComputer(slots, node.rank if node.role == "worker" else -1, tensors, jobs, snapshots)

        return create
