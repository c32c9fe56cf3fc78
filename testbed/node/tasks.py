"""Lifetime management and error reporting for a node's background tasks."""

import asyncio
import traceback
from collections.abc import Callable, Coroutine, Generator
from itertools import count
from pathlib import Path
from typing import Any
from weakref import WeakValueDictionary

from testbed.paths import ALGORITHMS
from testbed.usercode.tracebacks import is_user_file


class TaskHandle[T]:
    """Opaque task handle that implements `testbed.api.Task`.

    An unretrieved exception is reported when the handle is released. asyncio reports it only when the task is
    garbage-collected, which a reference cycle through the exception can delay indefinitely.
    """

    def __init__(self, task: asyncio.Task[T], is_expected: Callable[[BaseException], bool]) -> None:
        self._task, self._is_expected = task, is_expected
        self._awaited = False
        task.add_done_callback(self._on_done)  # also keeps this handle alive until the task finishes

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

    def _on_done(self, task: asyncio.Task[T]) -> None:
        if not task.cancelled():
            task.exception()  # marks it as retrieved, so that asyncio does not log it

    @property
    def unawaited_error(self) -> BaseException | None:
        """Exception raised by the task, unless the task was awaited or the exception is expected."""
        if self._awaited or not self._task.done() or self._task.cancelled():
            return None
        error = self._task.exception()
        return None if error is None or self._is_expected(error) else error

    def __del__(self) -> None:
        if (error := self.unawaited_error) is not None:
            loop = self._task.get_loop()
            loop.call_exception_handler({"message": "task exception was never retrieved", "exception": error})


class TaskSet:
    """Strong references to a node's tasks, in creation order. asyncio holds only weak references."""

    def __init__(self, is_expected: Callable[[BaseException], bool] = lambda error: False) -> None:
        self._is_expected = is_expected
        self._tasks: dict[asyncio.Task[Any], None] = {}
        self._handles: WeakValueDictionary[int, TaskHandle[Any]] = WeakValueDictionary()
        self._ids = count()

    def start[T](self, coro: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        """Schedule a coroutine as a task."""
        task = asyncio.get_running_loop().create_task(coro)
        self._tasks[task] = None
        task.add_done_callback(self._tasks.pop)
        return task

    def spawn[T](self, coro: Coroutine[Any, Any, T]) -> TaskHandle[T]:
        """Schedule a coroutine and return a handle that reports unretrieved exceptions."""
        handle = self._handles[next(self._ids)] = TaskHandle(self.start(coro), self._is_expected)
        return handle

    @property
    def has_spawned(self) -> bool:
        """Whether a task that the algorithm spawned is still running."""
        return any(not handle.done for handle in list(self._handles.values()))

    def find_unawaited_error(self) -> BaseException | None:
        """Return the first unretrieved exception among the live handles."""
        errors = (handle.unawaited_error for handle in list(self._handles.values()))
        return next((error for error in errors if error is not None), None)

    def cancel(self) -> list[asyncio.Task[Any]]:
        """Request cancellation of all tasks and return them."""
        tasks = list(self._tasks)
        for task in tasks:
            task.cancel()
        return tasks


def format_task_error(error: BaseException) -> str:
    """Format an exception on one line, with its source location. Frames in algorithm code take precedence."""
    frames = traceback.extract_tb(error.__traceback__)
    files = [frame.filename for frame in frames if is_user_file(frame.filename)]
    custom = [file for file in files if not Path(file).is_relative_to(ALGORITHMS)]  # may extend a built-in
    user_file = next(iter(custom or files), "")
    location = next((frame for frame in reversed(frames) if frame.filename == user_file), frames[-1])
    return f"{type(error).__name__}: {error} ({Path(location.filename).name}:{location.lineno})"


def get_task_error(task: asyncio.Task[Any]) -> BaseException | None:
    """Return the exception of a node's main task. An uncaught cancellation is treated as an error."""
    if task.cancelled():
        return asyncio.CancelledError("awaited a cancelled task")
    return task.exception()


def get_fatal_error(context: dict[str, Any]) -> BaseException | None:
    """Return the exception in an event loop's error context if it should fail the run.

    Exceptions from callbacks and unawaited tasks are fatal. Exceptions from plain futures are ignored, because the
    waiting task has been cancelled.
    """
    future = context.get("future")
    if future is not None and not isinstance(future, asyncio.Task):
        return None
    error = context.get("exception")
    return error if isinstance(error, BaseException) else None
