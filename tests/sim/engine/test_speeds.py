"""Workers take as many steps as arithmetic says: while speeds change, with any batch, and as really measured."""

from __future__ import annotations

import time

import pytest

from testbed.api import Algorithm, Node, NoHyper, Vector
from testbed.engines.sim.trial import trial
from testbed.spec.run import Compute, SpeedChange
from tests.support.quadratic import WORKLOAD, Quadratic


class Alone(Algorithm[NoHyper]):
    """Every worker steps by itself, one step or several at a time."""

    async def worker(self, node: Node) -> None:
        model = node.initial_model()
        while True:
            model = await node.train(model, 1 + node.rank)
            node.note("steps", 1 + node.rank)


def test_a_worker_that_changes_at_5_s() -> None:
    """Steps of 30 ms: 167 begin before 5 s, the last one at 4.98 s; those after it, from 5.01 s on, take 120 ms.

    Until 10 s 41 of these end. The second worker is slow for 1.2 s, which are ten steps.
    """
    changes = (SpeedChange(5.0, 0, 4.0), SpeedChange(5.0, 1, 4.0, lasts=1.2))
    left = trial(
        Alone, workers=3, horizon=10.0, objective=Quadratic(3), workload=WORKLOAD,  # type: ignore[arg-type]
        compute=Compute(0.030, changes=changes),
    )  # fmt: skip
    steps = {name: sum(n["value"] for n in left.notes if n["node"] == name) for name in ("w1", "w2", "w3")}
    assert steps["w1"] == 167 + 41
    # 5.01 s + 10 x 0.12 s = 6.21 s; (10 - 6.21) / 0.03 = 126.3; two at a time, an odd one does not count.
    assert steps["w2"] == (167 + 10 + 126) // 2 * 2
    assert steps["w3"] == 333


class Resizing(Algorithm[NoHyper]):
    """Batches of 4, 8, 16 and so on."""

    async def worker(self, node: Node) -> None:
        for doubled in range(5):
            await node.gradient(node.initial_model(), batch=4 << doubled)


def test_a_batch_of_another_size_takes_base_and_samples() -> None:
    """10 ms + 1 ms a sample, which is 26 ms for the workload's own batch of 16; the second worker is twice as slow."""
    left = trial(
        Resizing, workers=2, objective=Quadratic(2), workload=WORKLOAD,  # type: ignore[arg-type]
        compute=Compute(0.026, (1.0, 2.0), base=0.010),
    )  # fmt: skip
    for factor, name in ((1, "w1"), (2, "w2")):
        spans = [row["end"] - row["start"] for row in left.spans if row["node"] == name]
        assert spans == pytest.approx([factor * ms / 1000 for ms in (14, 18, 26, 42, 74)])


class Busy(Quadratic):
    """Keeps the processor busy for 5 ms."""

    def gradient(self, model: Vector, rank: int, first: int, batch: int | None = None) -> tuple[Vector, float]:
        end = time.thread_time() + 0.005
        while time.thread_time() < end:
            pass
        return super().gradient(model, rank, first, batch)


def test_a_step_takes_what_it_really_took() -> None:
    left = trial(
        Resizing, workers=2, objective=Busy(2), workload=WORKLOAD,  # type: ignore[arg-type]
        compute=Compute(0.0, (1.0, 100.0), measured=True),
    )  # fmt: skip
    for factor, name in ((1, "w1"), (100, "w2")):
        spans = [row["end"] - row["start"] for row in left.spans if row["node"] == name]
        assert len(spans) == 5
        assert all(0.005 * factor <= span < 0.050 * factor for span in spans)
