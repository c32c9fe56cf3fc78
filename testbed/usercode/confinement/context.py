"""What the loaders of user code tell the confinement. Guests import this module, so its imports are light."""

import logging
import os
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from testbed.listing import join_names

log = logging.getLogger(__name__)

SWITCH = "TESTBED_CONFINE"
"""Environment variable that turns confinement off if it is 0."""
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
    unconfined_files: set[Path] | None = None
    """The files that ran without confinement; None unless the command reports them."""


PROCESS = ProcessState()


def allow_fork() -> None:
    """Let confined calls fork, which saves their imports. A user's own process may have threads that forbid this."""
    PROCESS.can_fork = True


def is_confined() -> bool:
    """Return whether the kernel confines this process."""
    return PROCESS.ask_parent is not None


def get_known_refusal() -> str:
    """Return why user code cannot be confined, or an empty string if no attempt has failed."""
    if os.environ.get(SWITCH) == "0":
        return f"{SWITCH} is 0"
    if sys.platform != "linux":
        return "it requires Linux"
    return PROCESS.refusal


def announce_user_code(file: Path) -> None:
    """Declare that `file` is about to be executed, and that it must be confined outside a run."""
    if FORBIDS_USER_CODE.get():
        raise ConfinementRequired
    if PROCESS.ask_parent:
        PROCESS.ask_parent("prepare_write", Path(os.path.realpath(file)).parent)
    else:
        note_unconfined(file)


def note_unconfined(file: Path) -> None:
    """Note that a file ran without the confinement that it should have had."""
    if PROCESS.unconfined_files is not None:
        PROCESS.unconfined_files.add(file)


@contextmanager
def report_unconfined() -> Iterator[None]:
    """Warn after the block if a script or an algorithm ran in it without confinement."""
    files: set[Path] = set()
    PROCESS.unconfined_files = files
    try:
        yield
    finally:
        PROCESS.unconfined_files = None
        if files and (refusal := get_known_refusal()):
            names = join_names(sorted({file.name for file in files}))
            log.warning("%s ran unconfined (%s) and may have changed your files; see docs/own-code.md", names, refusal)
