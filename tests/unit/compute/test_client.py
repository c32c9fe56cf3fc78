"""Tests for the backend of emulated nodes, through shared memory but without a guest."""

import asyncio

import numpy as np

from testbed.compute.client import SlotBackend
from testbed.compute.realtime import InlineChannel
from testbed.compute.shared_memory import Job, SlotLayout
from testbed.spec.run import Workload
from testbed.workload.objective import Objective
from testbed.workload.schedule import Span


def test_sampled_round_follows_its_span_of_the_schedule_and_keeps_momentum(tmp_path):
    """One of two workers steps at 16, 32, 48 and 64 samples. The rate rises by 0.01 in each step."""
    workload = Workload("digits", "softmax", batch_size=16, lr=0.1, momentum=0.9, weight_decay=0.05, lr_warm_up=144)
    objective = Objective(workload, 2, seed=1)
    layout = SlotLayout(2, objective.dimension, 2 * objective.dimension)
    with (tmp_path / "slots").open("w+b") as file:
        file.truncate(layout.size)
        slots = layout.map(file.fileno())

    async def train():
        jobs, snapshots = (InlineChannel(slots, index, objective, lambda _: None) for index in (0, 1))
        backend = SlotBackend(slots, 0, objective.tensors, jobs, snapshots)
        model = objective.initial
        for offset in (0, 32):
            backend.span = Span(16 + offset, 48 + offset)
            backend.submit(Job.TRAIN, model, offset, 16, 2, reset=offset == 0, lr=workload.lr)
            model, _ = backend.collect()
        return model

    expected = objective.initial
    velocity = 0.0
    for step, lr in enumerate((0.02, 0.03, 0.04, 0.05)):
        gradient, _ = objective.raw_gradient(expected, 0, 16 * step, 16)
        velocity = 0.9 * velocity + gradient + 0.05 * expected
        expected = expected - lr * velocity
    np.testing.assert_allclose(asyncio.run(train()), expected, rtol=0, atol=1e-6)
