"""Tasks that run concurrently on a node, kept alive until they finish."""

from __future__ import annotations

import asyncio
import traceback
from collections.abc import Coroutine, Generator
from itertools import count
from pathlib import Path
from typing import Any, Generic, TypeVar
from weakref import WeakValueDictionary

T = TypeVar("T")
_NOT_THE_USERS = (Path(__file__).parents[1], Path(asyncio.__file__).parents[1])
"""Folders of the project's package and of Python's own library."""


class Running(Generic[T]):
    """`testbed.api.Activity`: a task whose internals an algorithm cannot reach.

    An error that nobody has awaited is reported once nothing refers to the activity any more. asyncio would report it
    when the task itself is garbage-collected, which a reference cycle through the error delays, possibly for ever.
    """

    def __init__(self, task: asyncio.Task[T]) -> None:
        self._task = task
        self._awaited = False
        task.add_done_callback(self._ended)  # which also keeps this alive until then

    @property
    def done(self) -> bool:
        return self._task.done()

    def cancel(self) -> None:
        self._task.cancel()

    def __await__(self) -> Generator[Any, None, T]:
        try:
            return (yield from self._task.__await__())
        finally:
            self._awaited = self._awaited or self._task.done()

    def _ended(self, task: asyncio.Task[T]) -> None:
        if not task.cancelled():
            task.exception()  # marks it as retrieved, so that asyncio does not log it

    @property
    def unawaited_error(self) -> BaseException | None:
        """The error that it ended with, if nobody has awaited it."""
        if self._awaited or not self._task.done() or self._task.cancelled():
            return None
        return self._task.exception()

    def __del__(self) -> None:
        if (error := self.unawaited_error) is not None:
            loop = self._task.get_loop()
            loop.call_exception_handler({"message": "error in an activity that nobody awaited", "exception": error})


class Activities:
    """All tasks of a node, in the order in which they began. asyncio itself keeps none of them alive."""

    def __init__(self) -> None:
        self._tasks: dict[asyncio.Task[Any], None] = {}
        self._running: WeakValueDictionary[int, Running[Any]] = WeakValueDictionary()
        self._numbers = count()

    def start(self, activity: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        """Start a task when the caller next waits."""
        task = asyncio.get_running_loop().create_task(activity)
        self._tasks[task] = None
        task.add_done_callback(self._tasks.pop)
        return task

    def spawn(self, activity: Coroutine[Any, Any, T]) -> Running[T]:
        """Start an activity when the caller next waits; an error that nobody awaits is reported."""
        running = self._running[next(self._numbers)] = Running(self.start(activity))
        return running

    def unawaited_error(self) -> BaseException | None:
        """Return the first error that somebody could still await but nobody has."""
        return next((error for one in list(self._running.values()) if (error := one.unawaited_error) is not None), None)

    def cancel(self) -> list[asyncio.Task[Any]]:
        """Cancel all tasks and return them; they have yet to react."""
        tasks = list(self._tasks)
        for task in tasks:
            task.cancel()
        return tasks


def reason(error: BaseException) -> str:
    """Return an error in one line, with the algorithm's line that led to it, or else the one that raised it."""
    frames = traceback.extract_tb(error.__traceback__)
    files = [frame.filename for frame in frames]
    algorithm = next((file for file in files if not any(Path(file).is_relative_to(one) for one in _NOT_THE_USERS)), "")
    where = next((frame for frame in reversed(frames) if frame.filename == algorithm), frames[-1])
    return f"{type(error).__name__}: {error} ({Path(where.filename).name}:{where.lineno})"


def final_error(task: asyncio.Task[Any]) -> BaseException | None:
    """Return the error that a node's main task ended with. Awaiting a cancelled activity is one, unless caught."""
    if task.cancelled():
        return asyncio.CancelledError("an activity that was awaited had been cancelled")
    return task.exception()


def unhandled_error(context: dict[str, Any]) -> BaseException | None:
    """Return the error passed to a loop's exception handler, if it must end the run.

    That is one of a task that failed and was never awaited, or of a callback. A bare future does not count: its error
    was meant for somebody who had stopped waiting.
    """
    future = context.get("future")
    if future is not None and not isinstance(future, asyncio.Task):
        return None
    error = context.get("exception")
    return error if isinstance(error, BaseException) else None
