"""Tests of step times with speed changes, variable batch sizes and measured compute time."""

import time

import pytest

from testbed.api import Algorithm, Node, NoHyper, Vector
from testbed.engines.sim.trial import trial
from testbed.spec.run import Compute, SpeedChange
from tests.support.quadratic import WORKLOAD, Quadratic


class LocalTraining(Algorithm[NoHyper]):
    """Local training with `rank + 1` steps per call."""

    async def worker(self, node: Node) -> None:
        model = node.initial_model()
        while True:
            model = await node.train(model, 1 + node.rank)
            node.log("steps", 1 + node.rank)


def test_speed_change_affects_later_steps() -> None:
    """167 steps of 30 ms start before 5 s. From 5.01 s, steps take 120 ms, and 41 of them finish by 10 s.

    The second worker is slowed for only 1.2 s, or ten steps.
    """
    changes = (SpeedChange(5.0, 0, 4.0), SpeedChange(5.0, 1, 4.0, duration=1.2))
    result = trial(
        LocalTraining, workers=3, horizon=10.0, objective=Quadratic(3), workload=WORKLOAD,  # type: ignore[arg-type]
        compute=Compute(0.030, changes=changes),
    )  # fmt: skip
    steps = {name: sum(n["value"] for n in result.notes if n["node"] == name) for name in ("w1", "w2", "w3")}
    assert steps["w1"] == 167 + 41
    # 5.01 s + 10 x 0.12 s = 6.21 s; (10 - 6.21) / 0.03 = 126.3. Steps are counted in pairs.
    assert steps["w2"] == (167 + 10 + 126) // 2 * 2
    assert steps["w3"] == 333


class GrowingBatch(Algorithm[NoHyper]):
    """Gradient computation with batch sizes 4, 8, 16, 32 and 64."""

    async def worker(self, node: Node) -> None:
        for exponent in range(5):
            await node.gradient(node.initial_model(), batch=4 << exponent)


def test_step_time_is_affine_in_batch_size() -> None:
    """A step takes 10 ms plus 1 ms per sample (26 ms at batch size 16), and twice that on the second worker."""
    result = trial(
        GrowingBatch, workers=2, objective=Quadratic(2), workload=WORKLOAD,  # type: ignore[arg-type]
        compute=Compute(0.026, (1.0, 2.0), base=0.010),
    )  # fmt: skip
    for factor, name in ((1, "w1"), (2, "w2")):
        spans = [row["end"] - row["start"] for row in result.spans if row["node"] == name]
        assert spans == pytest.approx([factor * ms / 1000 for ms in (14, 18, 26, 42, 74)])


class SlowQuadratic(Quadratic):
    """An objective that uses 5 ms of CPU time per gradient."""

    def gradient(self, model: Vector, rank: int, first: int, batch: int | None = None) -> tuple[Vector, float]:
        end = time.thread_time() + 0.005
        while time.thread_time() < end:
            pass
        return super().gradient(model, rank, first, batch)


def test_measured_step_time_follows_cpu_time() -> None:
    result = trial(
        GrowingBatch, workers=2, objective=SlowQuadratic(2), workload=WORKLOAD,  # type: ignore[arg-type]
        compute=Compute(0.0, (1.0, 100.0), measured=True),
    )  # fmt: skip
    for factor, name in ((1, "w1"), (100, "w2")):
        spans = [row["end"] - row["start"] for row in result.spans if row["node"] == name]
        assert len(spans) == 5
        assert all(0.005 * factor <= span < 0.050 * factor for span in spans)
