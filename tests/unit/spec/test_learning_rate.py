"""A learning rate that drops with the samples of all workers: as a file says it, and as nodes see it."""

from __future__ import annotations

import asyncio
import dataclasses
from pathlib import Path

import numpy as np
import pytest

from testbed.api import Algorithm, Node, Vector
from testbed.compute.client import SlotComputer
from testbed.compute.realtime import ImmediateBell
from testbed.compute.shared_memory import Job, Slots
from testbed.engines.sim.trial import trial
from testbed.node.algorithm_loader import catalogue
from testbed.spec.expand import expand
from testbed.spec.experiment import load_experiment
from testbed.spec.parsing.diagnostics import SpecError
from testbed.spec.run import Workload
from testbed.spec.spec_yaml import read_spec_yaml, write_spec_yaml
from testbed.workload.objective import Objective
from tests.unit.commands.test_cli import EXPERIMENT


def loaded(folder: Path, drops: str) -> Workload:
    (folder / "x.yaml").write_text(EXPERIMENT.replace("lr: 0.1", f"lr: 0.1, lr_drops: {drops}"))
    return expand(load_experiment(folder / "x.yaml", catalogue()))[0].workload


def test_factors_hold_from_their_number_of_samples_on(tmp_path: Path) -> None:
    workload = loaded(tmp_path, "{20000: 0.5, 10000: 0.1}")
    assert workload.lr_drops == ((10_000, 0.1), (20_000, 0.5))
    rates = [workload.lr_at(samples) for samples in (0, 9_999, 10_000, 19_999, 20_000, 10**9)]
    assert rates == pytest.approx([0.1, 0.1, 0.01, 0.01, 0.005, 0.005])


def test_a_frozen_run_keeps_them(tmp_path: Path) -> None:
    loaded(tmp_path, "{10000: 0.1}")
    run = expand(load_experiment(tmp_path / "x.yaml", catalogue()))[0]
    assert read_spec_yaml(write_spec_yaml(run)) == run


@pytest.mark.parametrize(
    ("drops", "message"),
    [
        ("0.1", "workload.lr_drops: 0.1 is not a schedule of drops; write it like {100000: 0.1}."),
        ("{}", "workload.lr_drops: an empty mapping is not a schedule"),
        ("{soon: 0.1}", 'workload.lr_drops.soon: "soon" is not a number of samples; write it like {100000: 0.1}.'),
        ("{0: 0.1}", 'workload.lr_drops.0: "0" is not a number of samples'),
        ("{1000: 10}", "workload.lr_drops.1000: 10 must be a factor between 0 and 1, like {100000: 0.1}."),
        ("{1000: no}", "must be a factor between 0 and 1"),
    ],
)
def test_a_wrong_drop_is_one_line(tmp_path: Path, drops: str, message: str) -> None:
    with pytest.raises(SpecError) as refused:
        loaded(tmp_path, drops)
    assert message in str(refused.value) and len(str(refused.value).splitlines()) == 1


def test_local_steps_take_the_rate_that_they_are_given() -> None:
    one = Objective(Workload("digits", "softmax", batch=16, lr=0.1), 1, seed=1)
    gradient = one.gradient(one.initial, 0, 0)[0].copy()
    for rate in (0.1, 0.01):
        trained, _ = one.train(one.initial, 0, 0, 1, lr=rate)
        np.testing.assert_allclose(trained, one.initial - np.float32(rate) * gradient, rtol=0, atol=1e-6)
    dropping = dataclasses.replace(one.workload, lr_drops=((1, 0.5),))
    assert dropping.lr_at(0) == 0.1


def test_workers_find_the_same_rate_for_a_common_step() -> None:
    """Four of them take steps of 16 samples; the drop lies within the third step, whose first gradients are done."""
    workload = Workload("digits", "softmax", batch=16, lr=0.1, lr_drops=((150, 0.1),))
    assert [workload.lr_at(samples, together=64) for samples in (128, 160, 191)] == [0.1] * 3
    assert workload.lr_at(192, together=64) == pytest.approx(0.01)


class ThreeSteps(Algorithm):
    """Takes three local steps at once."""

    async def worker(self, node: Node) -> None:
        node.snapshot(await node.train(node.initial_model(), 3), 3 + node.rank)


def test_local_steps_follow_the_schedule() -> None:
    """Two workers with batches of 16 warm up over 64 samples: a tenth of the rate, then 0.55, then the whole."""
    workload = Workload("digits", "softmax", batch=16, lr=0.1, lr_warm_up=64)
    assert workload.scheduled_lrs(4, 0, 32) == pytest.approx((0.01, 0.055, 0.1, 0.1))
    one = Objective(workload, 2, seed=1)
    expected = one.initial
    for step, rate in enumerate((0.01, 0.055, 0.1)):
        expected, _ = one.train(expected, 0, 16 * step, 1, lr=rate)
    left = trial(ThreeSteps, None, workers=2, objective=one, workload=workload, horizon=0.1)
    (shown,) = (shot.model for shot in left.snapshots if shot.version == 3)
    np.testing.assert_allclose(shown, expected, rtol=0, atol=1e-7)


def test_local_steps_in_a_slot_follow_it_too(tmp_path: Path) -> None:
    """As above, after the first step of both workers."""
    one = Objective(Workload("digits", "softmax", batch=16, lr=0.1, lr_warm_up=64), 2, seed=1)
    layout = Slots(2, one.dimension, remembers=False)
    with (tmp_path / "slots").open("w+b") as file:
        file.truncate(layout.size)
        slots = layout.map(file.fileno())

    async def two_steps() -> Vector:
        jobs, shown = (ImmediateBell(slots, number, one, lambda _: None) for number in (0, 1))
        computer = SlotComputer(slots, 0, one.tensors, jobs, shown)
        computer.count(32)
        computer.begin(Job.TRAIN, one.initial, 0, 16, 2, reset=True, lr=one.workload.lr_at(32))
        return computer.collect()[0]

    expected, _ = one.train(one.initial, 0, 0, 2, lr=(0.055, 0.1))
    np.testing.assert_allclose(asyncio.run(two_steps()), expected, rtol=0, atol=1e-7)
