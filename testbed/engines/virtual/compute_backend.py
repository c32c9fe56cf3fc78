"""How participants in a guest compute: outside of it, while its clock stands still."""

from __future__ import annotations

from collections.abc import Callable

from testbed.api import Tensor
from testbed.compute.backend import Computer
from testbed.compute.client import Doorbell, SlotComputer, open_slots
from testbed.compute.shared_memory import Slot, Slots
from testbed.engines.emulated.context import Computing
from testbed.node.placement import Place


class GuestComputing(Computing):
    """Through the compute service, which shares memory with the guest."""

    def slots(self, layout: Slots) -> list[Slot]:
        return open_slots(layout)

    def computer(self, slots: list[Slot], tensors: tuple[Tensor, ...]) -> Callable[[Place], Computer]:
        def of(place: Place) -> Computer:
            jobs, shots = (Doorbell(slots[2 * place.number + which]) for which in (0, 1))
            return SlotComputer(slots, place.rank if place.role == "worker" else -1, tensors, jobs, shots)

        return of
