"""The user's part of a traceback, and the debugger for errors in the checks that precede the runs."""

import traceback
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from pathlib import Path

from testbed.paths import ALGORITHMS
from testbed.usercode.search import is_library_path

DEBUG_CHECKS = ContextVar("debug_checks", default=False)
"""Whether the next exception in a check of user code opens the debugger."""


def is_user_file(name: str) -> bool:
    """Return whether a traceback's file is an algorithm or other user code, rather than the testbed or a library."""
    if Path(name).is_relative_to(ALGORITHMS):
        return True
    return not name.startswith("<") and not is_library_path(name)


def format_user_traceback(error: BaseException) -> str:
    """Format an exception and its causes with only the user's frames. Return "" if there are none."""
    summary = traceback.TracebackException.from_exception(error)
    has_frames = False
    current: traceback.TracebackException | None = summary
    while current is not None:
        current.stack[:] = [frame for frame in current.stack if is_user_file(frame.filename)]
        has_frames = has_frames or bool(current.stack)
        current = current.__cause__ or current.__context__
    return "".join(summary.format()) if has_frames else ""


def find_user_cause(error: BaseException) -> BaseException:
    """Return the earliest cause of an exception that passed through user code, or else the exception itself."""
    while error.__cause__ is not None and format_user_traceback(error.__cause__):
        error = error.__cause__
    return error


@contextmanager
def debug_checks(enabled: bool) -> Iterator[None]:
    """Set `DEBUG_CHECKS` for a block."""
    token = DEBUG_CHECKS.set(enabled)
    try:
        yield
    finally:
        DEBUG_CHECKS.reset(token)


def debug_failed_check(error: BaseException) -> None:
    """If `DEBUG_CHECKS` is set, print the traceback and open a prompt in the user's innermost frame."""
    if not DEBUG_CHECKS.get():
        return
    import pdb

    error = find_user_cause(error)
    entries = []
    entry = error.__traceback__
    while entry is not None:
        if is_user_file(entry.tb_frame.f_code.co_filename):
            entries.append(entry)
        entry = entry.tb_next
    if entries:
        DEBUG_CHECKS.set(False)  # validation may repeat the check
        print(format_user_traceback(error), end="")
        entries[-1].tb_next = None  # pdb starts in the last frame
        pdb.post_mortem(entries[0])
