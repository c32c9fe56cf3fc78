"""The simulated clock's loop: order, jumps, cancelled timers, and its end."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from contextlib import contextmanager

import pytest
from hypothesis import given
from hypothesis import strategies as st

from testbed.engines.sim.loop import SimLoop


class Nothing(Exception):
    """There is nothing left to jump to."""


class Jumps:
    """Where a loop was told that it could jump to. It ends with the last timer."""

    def __init__(self) -> None:
        self.told: list[float | None] = []

    def __call__(self, when: float | None) -> float:
        self.told.append(when)
        if when is None:
            raise Nothing
        return when


@contextmanager
def simulated() -> Iterator[tuple[SimLoop, Jumps]]:
    jumps = Jumps()
    loop = SimLoop(jumps)
    try:
        yield loop, jumps
    finally:
        loop.close()


def to_the_end(loop: SimLoop) -> None:
    with pytest.raises(Nothing):
        loop.run_forever()


def test_timers_come_in_the_order_of_time_and_then_of_setting() -> None:
    with simulated() as (loop, jumps):
        came: list[tuple[str, float]] = []

        def come(name: str) -> Callable[[], None]:
            return lambda: came.append((name, loop.time()))

        for name, when in (("late", 2.0), ("first", 1.0), ("early", 0.5), ("second", 1.0), ("third", 1.0)):
            loop.call_at(when, come(name))
        to_the_end(loop)
        assert came == [("early", 0.5), ("first", 1.0), ("second", 1.0), ("third", 1.0), ("late", 2.0)]
        assert jumps.told == [0.5, 1.0, 2.0, None]


def test_a_loop_never_jumps_to_a_cancelled_timer() -> None:
    with simulated() as (loop, jumps):
        came: list[float] = []
        timers = [loop.call_at(float(when), came.append, when) for when in range(1, 1001)]
        for timer in timers[:-1]:
            timer.cancel()
        to_the_end(loop)
        assert came == [1000]
        assert jumps.told == [1000.0, None]


def test_a_timer_that_is_cancelled_by_one_of_the_same_moment_does_not_come() -> None:
    with simulated() as (loop, _):
        came: list[str] = []
        doomed: list[asyncio.TimerHandle] = []

        def cancel() -> None:
            doomed[0].cancel()

        loop.call_at(1.0, cancel)
        doomed.append(loop.call_at(1.0, came.append, "second"))
        loop.call_at(1.0, came.append, "third")
        to_the_end(loop)
        assert came == ["third"]


@given(st.lists(st.tuples(st.integers(0, 20), st.one_of(st.none(), st.integers(0, 200))), min_size=1, max_size=300))
def test_whatever_is_set_and_cancelled_the_rest_comes_in_order(steps: list[tuple[int, int | None]]) -> None:
    """Each step sets a timer and may cancel an earlier one, now and then in the middle of the run."""
    with simulated() as (loop, _):
        came: list[tuple[float, int]] = []
        timers: list[asyncio.TimerHandle] = []
        due: list[float] = []

        def set_half(half: list[tuple[int, int | None]]) -> None:
            for after, cancelled in half:
                number = len(timers)
                due.append(loop.time() + after)
                timers.append(loop.call_at(due[-1], lambda number=number: came.append((loop.time(), number))))
                if cancelled is not None:
                    timers[cancelled % len(timers)].cancel()

        middle = len(steps) // 2
        set_half(steps[:middle])
        loop.call_at(10.5, set_half, steps[middle:])
        to_the_end(loop)
        kept = sorted((due[number], number) for number, timer in enumerate(timers) if not timer.cancelled())
        late = {number for _, number in came} - {number for _, number in kept}
        assert all(due[number] <= 10.5 for number in late)  # cancelled after it had come
        assert [entry for entry in came if entry[1] not in late] == kept


def test_what_a_callback_calls_soon_comes_before_the_clock_goes_on() -> None:
    with simulated() as (loop, jumps):
        came: list[tuple[str, float]] = []

        def chain(left: int) -> None:
            came.append((str(left), loop.time()))
            if left:
                loop.call_soon(chain, left - 1)

        loop.call_at(1.0, chain, 3)
        loop.call_at(1.1, chain, 0)
        to_the_end(loop)
        assert came == [("3", 1.0), ("2", 1.0), ("1", 1.0), ("0", 1.0), ("0", 1.1)]
        assert jumps.told == [1.0, 1.1, None]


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

    with simulated() as (loop, _):
        assert loop.run_until_complete(wait()) == [0.1, 0.1 + 0.25, 0.1 + 0.25 + 7.0]


def test_a_wait_that_nothing_can_end_is_told_at_once() -> None:
    with simulated() as (loop, jumps):
        with pytest.raises(Nothing):
            loop.run_until_complete(loop.create_future())
        assert jumps.told == [None]


def test_a_jump_may_stop_short() -> None:
    """As at the end of a run, where no timer is waited for."""
    came: list[str] = []

    def jump(when: float | None) -> float:
        loop.stop()
        return 4.0

    loop = SimLoop(jump)
    loop.call_at(9.0, came.append, "late")
    loop.run_forever()
    assert loop.time() == 4.0 and came == []
    loop.close()


def test_timers_come_however_late_it_is() -> None:
    """From 2.3 hours on, a picosecond more is the same number."""
    with simulated() as (loop, _):
        came: list[float] = []
        for when in (1e4, 1e6, 1e9, 1e15):
            loop.call_at(when, came.append, when)
        to_the_end(loop)
        assert came == [1e4, 1e6, 1e9, 1e15]
