"""Tests of timer ordering, cancellation and clock advancement in the simulation loop."""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import contextmanager

import pytest
from hypothesis import given
from hypothesis import strategies as st

from testbed.engines.sim.loop import SimLoop


class NoTimersError(Exception):
    """The loop has no pending timers."""


class RecordingClock:
    """A clock callback that records each deadline and stops the loop after the last timer."""

    def __init__(self) -> None:
        self.deadlines: list[float | None] = []

    def __call__(self, when: float | None) -> float:
        self.deadlines.append(when)
        if when is None:
            raise NoTimersError
        return when


@contextmanager
def open_loop() -> Iterator[tuple[SimLoop, RecordingClock]]:
    clock = RecordingClock()
    loop = SimLoop(clock)
    try:
        yield loop, clock
    finally:
        loop.close()


def run_until_idle(loop: SimLoop) -> None:
    with pytest.raises(NoTimersError):
        loop.run_forever()


def test_timers_fire_by_deadline_then_fifo() -> None:
    with open_loop() as (loop, clock):
        fired: list[tuple[str, float]] = []

        def make_callback(name: str) -> Callable[[], None]:
            return lambda: fired.append((name, loop.time()))

        for name, when in (("late", 2.0), ("first", 1.0), ("early", 0.5), ("second", 1.0), ("third", 1.0)):
            loop.call_at(when, make_callback(name))
        run_until_idle(loop)
        assert fired == [("early", 0.5), ("first", 1.0), ("second", 1.0), ("third", 1.0), ("late", 2.0)]
        assert clock.deadlines == [0.5, 1.0, 2.0, None]


def test_clock_skips_cancelled_timers() -> None:
    with open_loop() as (loop, clock):
        fired: list[float] = []
        timers = [loop.call_at(float(when), fired.append, when) for when in range(1, 1001)]
        for timer in timers[:-1]:
            timer.cancel()
        run_until_idle(loop)
        assert fired == [1000]
        assert clock.deadlines == [1000.0, None]


def test_timer_can_cancel_simultaneous_timer() -> None:
    with open_loop() as (loop, _):
        fired: list[str] = []
        handles: list[asyncio.TimerHandle] = []

        def cancel() -> None:
            handles[0].cancel()

        loop.call_at(1.0, cancel)
        handles.append(loop.call_at(1.0, fired.append, "second"))
        loop.call_at(1.0, fired.append, "third")
        run_until_idle(loop)
        assert fired == ["third"]


@given(st.lists(st.tuples(st.integers(0, 20), st.one_of(st.none(), st.integers(0, 200))), min_size=1, max_size=300))
def test_random_schedule_fires_in_order(steps: list[tuple[int, int | None]]) -> None:
    """Each step sets a timer and may cancel an earlier one. Half of the steps execute while the loop is running."""
    with open_loop() as (loop, _):
        fired: list[tuple[float, int]] = []
        timers: list[asyncio.TimerHandle] = []
        due: list[float] = []

        def schedule(batch: list[tuple[int, int | None]]) -> None:
            for delay, cancelled in batch:
                index = len(timers)
                due.append(loop.time() + delay)
                timers.append(loop.call_at(due[-1], lambda index=index: fired.append((loop.time(), index))))
                if cancelled is not None:
                    timers[cancelled % len(timers)].cancel()

        middle = len(steps) // 2
        schedule(steps[:middle])
        loop.call_at(10.5, schedule, steps[middle:])
        run_until_idle(loop)
        expected = sorted((due[index], index) for index, timer in enumerate(timers) if not timer.cancelled())
        late = {index for _, index in fired} - {index for _, index in expected}
        assert all(due[index] <= 10.5 for index in late)  # cancelled after firing
        assert [entry for entry in fired if entry[1] not in late] == expected


def test_call_soon_runs_before_clock_advances() -> None:
    with open_loop() as (loop, clock):
        fired: list[tuple[str, float]] = []

        def chain(remaining: int) -> None:
            fired.append((str(remaining), loop.time()))
            if remaining:
                loop.call_soon(chain, remaining - 1)

        loop.call_at(1.0, chain, 3)
        loop.call_at(1.1, chain, 0)
        run_until_idle(loop)
        assert fired == [("3", 1.0), ("2", 1.0), ("1", 1.0), ("0", 1.0), ("0", 1.1)]
        assert clock.deadlines == [1.0, 1.1, None]


def test_sleeps_and_deadlines_are_exact() -> None:
    async def wait() -> list[float]:
        loop, times = asyncio.get_running_loop(), []
        await asyncio.sleep(0.1)
        times.append(loop.time())
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0.25):
                await asyncio.sleep(1e9)
        times.append(loop.time())
        await asyncio.gather(asyncio.sleep(3.0), asyncio.sleep(7.0))
        times.append(loop.time())
        return times

    with open_loop() as (loop, _):
        assert loop.run_until_complete(wait()) == [0.1, 0.1 + 0.25, 0.1 + 0.25 + 7.0]


def test_detects_deadlock_immediately() -> None:
    with open_loop() as (loop, clock):
        with pytest.raises(NoTimersError):
            loop.run_until_complete(loop.create_future())
        assert clock.deadlines == [None]


def test_clock_may_stop_before_next_timer() -> None:
    """This happens at the horizon of a run."""
    fired: list[str] = []

    def advance(when: float | None) -> float:
        loop.stop()
        return 4.0

    loop = SimLoop(advance)
    loop.call_at(9.0, fired.append, "late")
    loop.run_forever()
    assert loop.time() == 4.0 and fired == []
    loop.close()


def test_timers_fire_at_large_times() -> None:
    """After 2.3 hours, the picosecond resolution is lost to floating-point rounding."""
    with open_loop() as (loop, _):
        fired: list[float] = []
        for when in (1e4, 1e6, 1e9, 1e15):
            loop.call_at(when, fired.append, when)
        run_until_idle(loop)
        assert fired == [1e4, 1e6, 1e9, 1e15]
