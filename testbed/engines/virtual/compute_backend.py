"""Guest compute backend. Jobs execute on the host while virtual time is paused."""

import asyncio
from collections.abc import Callable
from typing import cast

from testbed.api import Tensor
from testbed.compute.backend import ComputeBackend
from testbed.compute.client import DoorbellChannel, SlotBackend, open_slots
from testbed.compute.shared_memory import Slot, SlotLayout
from testbed.engines.emulated.context import ComputeProvider
from testbed.node.placement import NodePlacement
from testbed.node.process.loop import HighResLoop


class GuestComputeProvider(ComputeProvider):
    """Provider that submits jobs to the compute service through shared memory."""

    def map_slots(self, layout: SlotLayout) -> list[Slot]:
        return open_slots(layout)

    def make_backend_factory(
        self, slots: list[Slot], tensors: tuple[Tensor, ...]
    ) -> Callable[[NodePlacement], ComputeBackend]:
        def create(node: NodePlacement) -> ComputeBackend:
            jobs, snapshots = (DoorbellChannel(slots[2 * node.index + offset]) for offset in (0, 1))
            loop = cast(HighResLoop, asyncio.get_running_loop())
            loop.publish_time(jobs.slot.floats[Slot.CLOCK :].data)
            backend = SlotBackend(slots, node.rank if node.role == "worker" else -1, tensors, jobs, snapshots)
            backend.objective = self.objective
            return backend

        return create
