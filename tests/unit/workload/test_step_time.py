"""Tests for the step time model."""

import math

import numpy as np
import pytest

from testbed.spec.run import Compute, Jitter, SpeedChange, Stragglers
from testbed.workload.step_time import StepTimeSampler

BATCH = 32


def sample_steps(compute: Compute, count: int, rank: int = 0, seed: int = 1, interval: float = 0.0) -> list[float]:
    """Sample the durations of steps that start every `interval` seconds."""
    times = StepTimeSampler(compute, BATCH, rank, seed)
    return [times.sample_duration(1, BATCH, index * interval) for index in range(count)]


def test_constant_step_time() -> None:
    compute = Compute(0.04, (1.0, 3.0))
    assert sample_steps(compute, 3, rank=1) == [0.04 * 3.0] * 3
    assert StepTimeSampler(compute, BATCH, 0, 1).sample_duration(5, 8, 0.0) == pytest.approx(5 * 0.01)
    assert StepTimeSampler(compute, BATCH, 0, 1).sample_duration(0, 8, 0.0) == 0


def test_lognormal_jitter() -> None:
    # 20,000 factors of sigma 0.3: the mean's standard error is 0.0022.
    factors = np.array(sample_steps(Compute(0.04, jitter=Jitter("lognormal", 0.3)), 20_000)) / 0.04
    assert factors.mean() == pytest.approx(1, abs=0.011)
    assert np.log(factors).std() == pytest.approx(0.3, abs=0.01)


def test_lognormal_jitter_is_stable_across_versions() -> None:
    compute = Compute(0.04, (1.0, 3.0), Jitter("lognormal", 0.1))
    assert sample_steps(compute, 2, rank=1) == [0.12676772201225478, 0.12139808524589338]
    assert StepTimeSampler(compute, BATCH, 1, 1).sample_duration(3, 20, 7.0) == 0.2317965546438227


def test_pareto_jitter() -> None:
    # alpha 3: the variance is 1 / (alpha (alpha - 2)) = 1/3, so the standard error of 20,000 factors is 0.0041.
    factors = np.array(sample_steps(Compute(0.04, jitter=Jitter("pareto", alpha=3.0)), 20_000)) / 0.04
    assert factors.mean() == pytest.approx(1, abs=0.0164)
    assert factors.min() == pytest.approx(2 / 3, abs=0.001)
    # P(X > 3 * scale) = 1/27, with a standard error of 0.0013.
    assert (factors > 2).mean() == pytest.approx(1 / 27, abs=0.0054)


def test_straggler_probability_is_stationary() -> None:
    """A worker is slow with probability on / (on + off) = 1/4, both initially and later."""
    compute = Compute(1.0, stragglers=Stragglers(5.0, on=10.0, off=30.0))
    workers = [sample_steps(compute, 2, rank, interval=100.0) for rank in range(3000)]
    assert {time for times in workers for time in times} == {1.0, 5.0}
    for index in (0, 1):
        slow = sum(times[index] == 5.0 for times in workers) / len(workers)
        assert slow == pytest.approx(1 / 4, abs=4 * math.sqrt(3 / 16 / 3000))  # four standard errors of 0.0079


def test_straggler_phase_durations() -> None:
    """Phases are exponential, so the mean of n of them has a standard error of mean / sqrt(n)."""
    slow = (
        np.array(sample_steps(Compute(1.0, stragglers=Stragglers(5.0, on=10.0, off=30.0)), 400_000, interval=0.1))
        == 5.0
    )
    transitions = np.flatnonzero(np.diff(slow)) + 1
    lengths = np.diff(transitions) * 0.1
    on, off = (lengths[slow[transitions[:-1]] == state] for state in (True, False))
    assert len(on) > 800
    assert on.mean() == pytest.approx(10, abs=4 * 10 / math.sqrt(len(on)))
    assert off.mean() == pytest.approx(30, abs=4 * 30 / math.sqrt(len(off)))


def test_slowdown_is_sampled_at_step_start() -> None:
    changes = (SpeedChange(5.0, 1, 4.0, duration=2.0), SpeedChange(6.0, 1, 2.0))
    times = StepTimeSampler(Compute(1.0, changes=changes), BATCH, 1, 1)
    starts = (4.99, 5.0, 5.99, 6.0, 6.99, 7.0, 100.0, 0.0)  # not monotonic, since steps can be cancelled
    assert [times.sample_duration(1, BATCH, start) for start in starts] == [1, 4, 4, 8, 8, 2, 2, 1]
    # Consecutive steps start at 3.5, 4.5, 5.5 (4x slowdown) and 9.5 (2x).
    assert times.sample_duration(4, BATCH, 3.5) == 1 + 1 + 4 + 2
    # Half-size batches start at 4.5, 5.0 and 7.0.
    assert times.sample_duration(3, BATCH // 2, 4.5) == (1 + 4 + 2) / 2
    assert sample_steps(Compute(1.0, changes=changes), 10, rank=0, interval=1.0) == [1.0] * 10


def test_straggler_phases_are_independent_of_query_order() -> None:
    compute = Compute(1.0, stragglers=Stragglers(5.0, on=1.0, off=1.0))
    forward, backward = StepTimeSampler(compute, BATCH, 0, 1), StepTimeSampler(compute, BATCH, 0, 1)
    times = [0.3 * index for index in range(200)]
    assert [forward.get_slowdown(t) for t in times] == [backward.get_slowdown(t) for t in reversed(times)][::-1]


def test_fixed_and_per_sample_cost() -> None:
    """10 ms + 1 ms per sample, specified at batch size 32."""
    times = StepTimeSampler(Compute(0.042, (2.0,), base=0.010), BATCH, 0, 1)
    for size in (1, 8, 32, 100):
        assert times.sample_duration(3, size, 0.0) == pytest.approx(3 * 2 * (0.010 + 0.001 * size), rel=1e-12)


def test_slowdowns_multiply() -> None:
    """A batch of 8 takes 10 ms + 8 x 1 ms before the worker's slowdowns and jitter."""
    compute = Compute(
        0.042, (1.0, 2.0), Jitter("trace", trace=(0.5, 0.5)), base=0.010,
        stragglers=Stragglers(5.0, on=1e9, off=1e-9), changes=(SpeedChange(5.0, 1, 3.0),),
    )  # fmt: skip
    times = StepTimeSampler(compute, BATCH, 1, 1)
    assert times.sample_duration(1, 8, 0.0) == pytest.approx(0.018 * 2 * 0.5 * 5)
    assert times.sample_duration(1, 8, 5.0) == pytest.approx(0.018 * 2 * 0.5 * 5 * 3)


def test_measured_time_overrides_model() -> None:
    """Four steps were measured at 2 s in total. A 3x slowdown starts at 5 s."""
    compute = Compute(0.0, (1.0, 2.0), changes=(SpeedChange(5.0, 1, 3.0),), measured=True)
    times = StepTimeSampler(compute, BATCH, 1, 1)
    assert times.sample_duration(4, 8, 0.0, measured=2.0) == 2 * 2.0
    assert times.sample_duration(4, 8, 3.0, measured=2.0) == 1 + 1 + 3 + 3  # steps start at 3, 4, 5 and 8 s


@pytest.mark.parametrize(
    "compute",
    [
        Compute(1.0, jitter=Jitter("lognormal", 0.1)),
        Compute(1.0, jitter=Jitter("pareto", alpha=1.5)),
        Compute(1.0, stragglers=Stragglers(3.0, on=1.0, off=1.0)),
    ],
)
def test_step_times_depend_on_rank_and_seed(compute: Compute) -> None:
    sequences = {tuple(sample_steps(compute, 50, rank, seed, interval=1.0)) for rank in (0, 1) for seed in (1, 2)}
    assert len(sequences) == 4
    assert sample_steps(compute, 50, interval=1.0) == sample_steps(compute, 50, interval=1.0)
