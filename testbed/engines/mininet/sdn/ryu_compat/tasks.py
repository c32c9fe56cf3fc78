"""Replacements for the parts of `os_ken.lib.hub` that do not behave like Ryu's green threads.

With os-ken's native threads, `Event.wait` never times out, `Timeout` interrupts nothing and `kill` has no effect, which
stops link discovery and the spanning tree library. A thread also starts before the constructor that spawned it has
finished. Here, `kill` and `Timeout` take effect when a task sleeps or waits for an event or another task.
"""

import _thread
import math
import sys
import threading
import time
from collections.abc import Callable, Iterable
from typing import Any

_SWITCH_INTERVAL = 1.0
"""Seconds after which Python pre-empts a thread. Applications expect to run until they block."""
_local = threading.local()
_may_start = threading.Event()


class TaskExit(BaseException):
    """Raised in a task that has been killed."""


class Event:
    """A flag that tasks can wait for."""

    def __init__(self) -> None:
        self._is_set = False
        self._waiters: list[Task] = []

    def is_set(self) -> bool:
        """Return the flag."""
        return self._is_set

    def set(self) -> None:
        """Set the flag, and wake the tasks that wait for it."""
        self._is_set = True
        for task in list(self._waiters):
            task.wakeup.set()

    def clear(self) -> None:
        """Reset the flag."""
        self._is_set = False

    def wait(self, timeout: float | None = None) -> bool:
        """Wait for at most `timeout` seconds until the flag is set, and return it."""
        task = get_current_task()
        deadline = math.inf if timeout is None else time.monotonic() + timeout
        self._waiters.append(task)
        try:
            task.block(self.is_set, deadline)
        finally:
            self._waiters.remove(task)
        return self._is_set


class Timeout(BaseException):
    """A timer that raises `exception`, or else itself, in the task that created it."""

    def __init__(self, seconds: float | None = None, exception: Any = None) -> None:
        super().__init__(seconds)
        self.deadline = math.inf if seconds is None else time.monotonic() + seconds
        self.exception = exception
        self._task = get_current_task()
        self._task.timeouts.append(self)

    def cancel(self) -> None:
        """Stop the timer."""
        if self in self._task.timeouts:
            self._task.timeouts.remove(self)

    def __enter__(self) -> Timeout:
        return self

    def __exit__(self, kind: object, error: object, traceback: object) -> bool:
        self.cancel()
        return error is self and self.exception is False


class Task:
    """A thread that can be interrupted while it waits."""

    def __init__(self) -> None:
        self.wakeup = threading.Event()
        self.timeouts: list[Timeout] = []
        self._ended = Event()
        self._is_killed = False
        self._is_started = False
        self._result: Any = None

    def run(self, delay: float, function: Callable[[], Any]) -> None:
        """Call `function` in this thread after `delay` seconds. Its exceptions go to `sys.excepthook`."""
        _local.task = self
        _may_start.wait()
        try:
            Event().wait(delay)
            self._is_started = True
            self._result = function()
        except TaskExit:
            pass
        except BaseException as error:
            sys.excepthook(type(error), error, error.__traceback__)
        finally:
            self._ended.set()

    def block(self, is_ready: Callable[[], bool], deadline: float) -> None:
        """Wait until `is_ready` is true after a wake-up, or until the monotonic time `deadline`."""
        while True:
            self.wakeup.clear()
            if self._is_killed:
                raise TaskExit
            now = time.monotonic()
            for timeout in self.timeouts:
                if timeout.deadline <= now:
                    timeout.cancel()
                    raise timeout.exception or timeout
            if is_ready() or deadline <= now:
                return
            due = min([deadline, *(timeout.deadline for timeout in self.timeouts)])
            self.wakeup.wait(None if due == math.inf else due - now)

    def kill(self) -> None:
        """End the task at its current or next wait."""
        self._is_killed = True
        self.wakeup.set()

    def cancel(self) -> None:
        """End the task unless its function has started."""
        if not self._is_started:
            self.kill()

    def wait(self, timeout: float | None = None) -> Any:
        """Wait until the task has ended, and return the result of its function."""
        self._ended.wait(timeout)
        return self._result

    join = wait


def get_current_task() -> Task:
    """Return the task of the calling thread."""
    if not hasattr(_local, "task"):
        _local.task = Task()
    task: Task = _local.task
    return task


def spawn_after(seconds: float, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Task:
    """Call a function in a new task after a delay."""
    kwargs.pop("raise_error", None)
    task = Task()
    # Unlike `Thread.start`, this does not yield to the new thread.
    _thread.start_new_thread(task.run, (seconds, lambda: function(*args, **kwargs)))
    return task


def spawn(function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Task:
    """Call a function in a new task."""
    return spawn_after(0.0, function, *args, **kwargs)


def sleep(seconds: float = 0.0) -> None:
    """Let other tasks run for `seconds`, but for long enough that virtual time advances in a polling loop."""
    Event().wait(max(seconds, 1e-3))


def join_all(tasks: Iterable[Task]) -> None:
    """Wait until all tasks have ended."""
    for task in tasks:
        task.wait()


def patch_hub(hub: Any) -> None:
    """Install the replacements in os-ken's `hub` module. Tasks do not run until `start_tasks` is called."""
    sys.setswitchinterval(_SWITCH_INTERVAL)
    hub.Event = Event
    hub.TaskExit = TaskExit
    hub.Timeout = Timeout
    hub.getcurrent = get_current_task
    hub.joinall = join_all
    hub.kill = Task.kill
    hub.patch = lambda **modules: None  # native threads need no cooperative standard library
    hub.sleep = sleep
    hub.spawn = spawn
    hub.spawn_after = spawn_after


def start_tasks() -> None:
    """Let tasks run, once all applications have been constructed."""
    _may_start.set()
