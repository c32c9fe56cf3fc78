"""What the loaders of user code tell the confinement. Guests import this module, so its imports are light."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from pathlib import Path
from typing import Any

FORBIDS_USER_CODE = ContextVar("forbids_user_code", default=False)
"""Whether the current call must be repeated in a confined process before it executes user code."""


class ConfinementRequired(BaseException):
    """User code is about to be executed while `FORBIDS_USER_CODE` is set. Handlers of errors must not catch this."""


@dataclass
class ProcessState:
    """What this process knows about confinement."""

    ask_parent: Callable[..., Any] | None = None
    """Function that calls a method of the parent's `Supervisor` by name; None if this process is not confined."""
    can_fork: bool = False
    refusal: str = ""
    """Why an earlier attempt to confine a child failed."""


PROCESS = ProcessState()


def allow_fork() -> None:
    """Let confined calls fork, which saves their imports. A user's own process may have threads that forbid this."""
    PROCESS.can_fork = True


def is_confined() -> bool:
    """Return whether the kernel confines this process."""
    return PROCESS.ask_parent is not None


def announce_user_code(file: Path | None) -> None:
    """Declare that the user's code in `file` is about to be executed."""
    if FORBIDS_USER_CODE.get():
        raise ConfinementRequired
    if PROCESS.ask_parent and file:
        PROCESS.ask_parent("prepare_write", Path(os.path.realpath(file)).parent)


@contextmanager
def keep_new_files() -> Iterator[None]:
    """Keep the files that a loader creates in the block, even if this process is confined."""
    if PROCESS.ask_parent is None:
        yield
        return
    PROCESS.ask_parent("start_keeping")
    try:
        yield
    finally:
        PROCESS.ask_parent("stop_keeping")
