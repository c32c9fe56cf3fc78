"""What all participants of a run share, loaded once before they are forked. Needs nothing that builds networks."""

from __future__ import annotations

import gc
from abc import ABC, abstractmethod
from collections.abc import Callable
from pathlib import Path
from typing import Any, ClassVar

from testbed.api import Tensor
from testbed.compute.backend import Computer
from testbed.compute.shared_memory import Slot, Slots
from testbed.network.plan import Plan
from testbed.node.algorithm_loader import find_algorithm, make_algorithm
from testbed.node.loop import ExactLoop
from testbed.node.participant import RunContext
from testbed.node.placement import Place, places
from testbed.node.tcp_transport import PORT
from testbed.spec.run import RunSpec
from testbed.spec.serialisation import from_plain
from testbed.workload.partition.iid import node_stream


class Computing(ABC):
    """How participants compute, and keep time."""

    loop: ClassVar[type[ExactLoop]] = ExactLoop
    """Their event loop."""

    @abstractmethod
    def slots(self, layout: Slots) -> list[Slot]:
        """Map the memory that all participants and the command share."""

    @abstractmethod
    def computer(self, slots: list[Slot], tensors: tuple[Tensor, ...]) -> Callable[[Place], Computer]:
        """Return the function that makes a participant's computer, to be called in the participant's own process."""


def run_context(order: dict[str, Any], records: Path, computing: Computing) -> RunContext:
    """Return what all participants of the run share."""
    run, plan = from_plain(RunSpec, order["run"]), from_plain(Plan, order["plan"])
    participants = places(run, find_algorithm(run.algorithm))
    tensors = from_plain(tuple[Tensor, ...], order["tensors"])
    slots = computing.slots(Slots(len(participants), tensors[-1].stop, run.workload.has_state))
    hosts = {host.name: host.address for host in plan.hosts}
    addresses = {place.name: (hosts[place.host], PORT + place.number) for place in participants}
    return RunContext(run, participants, addresses, slots, computing.computer(slots, tensors), computing.loop, records)


def warm_up(run: RunSpec) -> None:
    """Load once, before participants are forked from here, what each of them would load."""
    make_algorithm(run.algorithm)
    node_stream(run.seed, 0).random()  # numpy loads its generators on first use
    gc.collect()
    gc.freeze()
