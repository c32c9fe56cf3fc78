"""How a compute process does the job in a slot.

Everything is a function of the job alone, so it does not matter which process takes which job.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence

import numpy as np

from testbed.compute.replicas import Replicas
from testbed.compute.shared_memory import Job, Slot, Status
from testbed.compute.snapshot import Snapshot
from testbed.workload.objective import NotFinite, Objective
from testbed.workload.optimiser import Optimiser

Keep = Callable[[Snapshot | Replicas], None]


def do_job(objective: Objective, slots: Sequence[Slot], number: int, keep: Keep) -> None:
    """Do the job in slot `number` and leave its status and result there, also if it fails.

    Models to be evaluated go to `keep`.
    """
    slot = slots[number]
    numbers = slot.integers
    try:
        if numbers[Slot.KIND] == Job.REPLICAS:
            keep(_replicas(slots, slot))
        else:
            begun = time.thread_time()
            _compute(objective, slot, keep)
            slot.floats[Slot.COST] = time.thread_time() - begun
        numbers[Slot.STATUS] = Status.OK
    except Exception as error:  # any error is this job's result and must not affect others
        numbers[Slot.STATUS] = Status.FAILED
        slot.text = f"{Job(int(numbers[Slot.KIND])).name.lower()} failed: {error}"


def _compute(objective: Objective, slot: Slot, keep: Keep) -> None:
    numbers = slot.integers
    kind, rank = Job(int(numbers[Slot.KIND])), int(numbers[Slot.RANK])
    first, steps, batch = int(numbers[Slot.FIRST]), int(numbers[Slot.STEPS]), int(numbers[Slot.BATCH])
    if kind is Job.INITIAL:
        slot.made[:] = objective.initial
        numbers[Slot.SAMPLES] = len(objective.parts[rank]) if rank >= 0 else 0
    elif kind is Job.GRADIENT:
        slot.made[:], slot.floats[Slot.LOSS] = objective.gradient(slot.given, rank, first, batch)
    elif kind is Job.RAW_GRADIENT:
        slot.made[:], slot.floats[Slot.LOSS] = objective.raw_gradient(slot.given, rank, first, batch)
    elif kind is Job.TRAIN:
        if numbers[Slot.RESET]:
            numbers[Slot.OPTIMISED] = 0
            if objective.workload.has_state:
                slot.moments[:] = 0
        optimiser = Optimiser(objective.workload, slot.moments, int(numbers[Slot.OPTIMISED]))
        together = batch * len(objective.parts)
        rates = objective.workload.scheduled_lrs(steps, int(numbers[Slot.PROCESSED]), together)
        lr = rates or float(slot.floats[Slot.LR])
        made = objective.train(slot.given, rank, first, steps, batch, optimiser, lr)
        numbers[Slot.OPTIMISED] = optimiser.steps
        slot.made[:], slot.floats[Slot.LOSS] = made
    else:
        if not np.isfinite(slot.given).all():
            raise NotFinite("the model holds numbers that are not finite")
        keep(
            Snapshot(
                slot.text, float(slot.floats[Slot.TIME]), int(numbers[Slot.VERSION]),
                int(numbers[Slot.SAMPLES]), slot.given.copy(),
            )
        )  # fmt: skip


def _replicas(slots: Sequence[Slot], request: Slot) -> Replicas:
    """Collect the replicas that the workers' slots hold."""
    held = [slot for slot in slots if slot.integers[Slot.KIND] == Job.REPLICA]
    return Replicas(
        float(request.floats[Slot.TIME]), int(request.integers[Slot.SAMPLES]), tuple(slot.text for slot in held),
        tuple(int(slot.integers[Slot.VERSION]) for slot in held), np.stack([slot.consistent_copy() for slot in held]),
        bool(request.integers[Slot.STEPS]),
    )  # fmt: skip
