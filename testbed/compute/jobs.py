"""Execution of jobs in shared-memory slots.

The result depends only on the slot's contents, so any compute process can run any job.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence

import numpy as np

from testbed.compute.replicas import Replicas
from testbed.compute.shared_memory import Job, Slot, Status
from testbed.compute.snapshot import Snapshot
from testbed.workload.objective import NonFiniteError, Objective
from testbed.workload.optimiser import Optimiser

SnapshotSink = Callable[[Snapshot | Replicas], None]


def run_job(objective: Objective, slots: Sequence[Slot], index: int, sink: SnapshotSink) -> None:
    """Run the job in slot `index` and store its status and result or error in the slot.

    Models to evaluate are passed to `sink`.
    """
    slot = slots[index]
    header = slot.integers
    try:
        if header[Slot.KIND] == Job.REPLICAS:
            sink(_collect_replicas(slots, slot))
        else:
            start = time.thread_time()
            _compute(objective, slot, sink)
            slot.floats[Slot.CPU_TIME] = time.thread_time() - start
        header[Slot.STATUS] = Status.OK
    except Exception as error:  # a failure must not affect other jobs
        header[Slot.STATUS] = Status.FAILED
        slot.text = f"{Job(int(header[Slot.KIND])).name.lower()} failed: {error}"


def _compute(objective: Objective, slot: Slot, sink: SnapshotSink) -> None:
    header = slot.integers
    kind, rank = Job(int(header[Slot.KIND])), int(header[Slot.RANK])
    offset, steps, batch = int(header[Slot.OFFSET]), int(header[Slot.STEPS]), int(header[Slot.BATCH])
    if kind is Job.INITIAL:
        slot.output[:] = objective.initial
        header[Slot.SAMPLES] = len(objective.parts[rank]) if rank >= 0 else 0
    elif kind is Job.GRADIENT:
        slot.output[:], slot.floats[Slot.LOSS] = objective.gradient(slot.input, rank, offset, batch)
    elif kind is Job.RAW_GRADIENT:
        slot.output[:], slot.floats[Slot.LOSS] = objective.raw_gradient(slot.input, rank, offset, batch)
    elif kind is Job.TRAIN:
        if header[Slot.RESET]:
            header[Slot.OPTIMISER_STEPS] = 0
            if objective.workload.has_state:
                slot.moments[:] = 0
        optimiser = Optimiser(objective.workload, slot.moments, int(header[Slot.OPTIMISER_STEPS]))
        global_batch = batch * len(objective.parts)
        rates = objective.workload.scheduled_lrs(steps, int(header[Slot.PROCESSED]), global_batch)
        lr = rates or float(slot.floats[Slot.LR])
        slot.output[:], slot.floats[Slot.LOSS] = objective.train(slot.input, rank, offset, steps, batch, optimiser, lr)
        header[Slot.OPTIMISER_STEPS] = optimiser.steps
    else:
        if not np.isfinite(slot.input).all():
            raise NonFiniteError("the model contains values that are not finite")
        version, samples = int(header[Slot.VERSION]), int(header[Slot.SAMPLES])
        sink(Snapshot(slot.text, float(slot.floats[Slot.TIME]), version, samples, slot.input.copy()))


def _collect_replicas(slots: Sequence[Slot], request: Slot) -> Replicas:
    """Copy the replicas of all live workers from their slots."""
    live = [slot for slot in slots if slot.integers[Slot.KIND] == Job.REPLICA]
    return Replicas(
        float(request.floats[Slot.TIME]), int(request.integers[Slot.SAMPLES]), tuple(slot.text for slot in live),
        tuple(int(slot.integers[Slot.VERSION]) for slot in live), np.stack([slot.read_input() for slot in live]),
        bool(request.integers[Slot.STEPS]),
    )  # fmt: skip
