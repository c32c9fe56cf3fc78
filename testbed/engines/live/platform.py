"""The machine's own kernel as a run's platform: time never stops, and all participants compute at the same time."""

from __future__ import annotations

import os
import time
from collections.abc import Callable
from contextlib import suppress
from functools import cached_property, partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from testbed.api import Tensor
from testbed.compute.backend import Computer
from testbed.compute.job_channel import Bell
from testbed.compute.realtime import ImmediateBell, RealTimeComputer
from testbed.compute.shared_memory import Slot, Slots
from testbed.compute.spool import Spool
from testbed.emulation import namespaces
from testbed.emulation.build import build, namespace_fd
from testbed.emulation.fidelity import ProbeSettings
from testbed.engines.emulated.participants import Child, fork
from testbed.engines.emulated.platform import Platform
from testbed.engines.live.timing_fidelity import Punctuality
from testbed.network.plan import Plan
from testbed.node.loop import RealTimeLoop
from testbed.node.participant import RunContext, live
from testbed.node.placement import Place
from testbed.spec.run import RunSpec
from testbed.spec.serialisation import from_plain
from testbed.workload.objective import Objective

if TYPE_CHECKING:
    from testbed.engines.live.containers import Containers

REAL_TIME = os.SCHED_FIFO | os.SCHED_RESET_ON_FORK
"""The scheduling policy of participants, but not of their trainers, so that they are woken in time: beside three busy
programs they were 0.3 ms late with it, and up to 4 ms as ordinary processes."""


class HostPlatform(Platform):
    """A run on this machine's own kernel. `folder` is the session's, where participants find slots and spool."""

    loop = RealTimeLoop
    probe_settings = ProbeSettings(echoes=9, max_seconds=1.0, attempts=3)

    def __init__(self, folder: Path, order: dict[str, Any], ring: int = -1) -> None:
        """`ring` tells the evaluating process of new models; only the session has one."""
        self._folder, self._ring = folder, ring
        self._run, self._results = from_plain(RunSpec, order["run"]), Path(order["results"])
        self._punctuality = Punctuality()
        self._containers: Containers | None = None

    @cached_property
    def _objective(self) -> Objective:
        """The workload, loaded and warmed up before participants are forked, so that they share it."""
        import torch

        torch.set_num_threads(1)
        objective = Objective.of(self._run)
        objective.warm_up()
        return objective

    def timestamps(self) -> dict[str, int]:
        return {"held_ns": 0, "host_ns": time.monotonic_ns()}

    def network(self, plan: Plan) -> Any:
        if self._run.container is None:
            return build(plan)
        from testbed.engines.live.containers import Containers

        assert self._objective  # loads it, so that its data are decoded once for all containers
        self._containers = Containers(self._run, self._folder, self._results)
        return build(plan, self._containers.start())

    def slots(self, layout: Slots) -> list[Slot]:
        with (self._folder / "slots").open("r+b") as file:
            return layout.map(file.fileno())

    def bell(self, slots: list[Slot]) -> Bell:
        return ImmediateBell(slots, len(slots) - 1, self._objective, Spool(self._folder / "spool", "session").keep)

    def computer(self, slots: list[Slot], tensors: tuple[Tensor, ...]) -> Callable[[Place], Computer]:
        objective, spool = self._objective, self._folder / "spool"

        def of(place: Place) -> Computer:
            rank = place.rank if place.role == "worker" else -1
            return RealTimeComputer(slots, place.number, rank, tensors, objective, Spool(spool, str(place.number)).keep)

        return of

    def start_participant(self, net: Any, context: RunContext, place: Place) -> Child:
        if self._containers is not None and place.role == "worker":
            return self._containers.start_worker(place.name)

        def enter(namespace: int) -> None:
            with suppress(PermissionError):  # ordinary users may not, and keep the default policy
                os.sched_setscheduler(0, REAL_TIME, os.sched_param(1))
            namespaces.enter(namespace)

        return fork(place.name, partial(live, context, place, enter=partial(enter, namespace_fd(net[place.host]))))

    def close(self) -> None:
        """Remove the run's containers."""
        if self._containers is not None:
            self._containers.remove()

    def tick(self, late: float) -> None:
        os.write(self._ring, b"look")
        self._punctuality.woke(late)

    def verdict(self, slots: list[Slot]) -> dict[str, Any]:
        return self._punctuality.verdict(slots)
