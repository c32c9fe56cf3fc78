"""Errors in user code, each as one line with its file, its line number and a fix."""

import difflib
import traceback
from collections.abc import Iterable
from pathlib import Path

from testbed.errors import UserError
from testbed.usercode.hidden_globals import mask_environment
from testbed.usercode.reference import Reference

MAX_ERROR_LENGTH = 500
"""Maximum number of characters quoted from an exception message, which may contain entire arrays."""


class UserCodeError(UserError, ValueError):
    """Failure to load or run custom code."""


def describe_type(value: object) -> str:
    """Describe the type of a return value for an error message."""
    return "None" if value is None else f"an object of type {type(value).__name__}"


def format_import_error(path: Path, error: BaseException) -> str:
    """Format an exception raised while importing a file, with its line number."""
    if isinstance(error, SyntaxError) and error.filename == str(path):
        return f"{path}:{error.lineno}: syntax error: {error.msg}"
    if isinstance(error, ModuleNotFoundError):
        return f"{_locate_error(path, error)}: no module named {error.name}; install it or remove the import"
    return format_user_error(path, "importing the file", error)


def format_call_error(name: str, action: str, error: BaseException) -> str:
    """Format an exception raised by a custom function, with its file and line number."""
    return format_user_error(Reference.parse(name).find_file() or Path(name), action, error)


def format_user_error(path: Path, action: str, error: BaseException) -> str:
    """Format an exception raised by the code in `path` during `action`."""
    try:
        message = " ".join(mask_environment(str(error)).encode(errors="backslashreplace").decode().split())
    except Exception:  # the exception's __str__ raised
        message = ""
    if len(message) > MAX_ERROR_LENGTH:
        message = f"{message[:MAX_ERROR_LENGTH]}..."
    reason = f"{type(error).__name__}: {message}" if message else type(error).__name__
    hint = _suggest_fix(error, message)
    return f"{_locate_error(path, error)}: {action} failed with {reason}" + (f"; {hint}" if hint else "")


def _suggest_fix(error: BaseException, message: str) -> str:
    """Suggest a fix for common mistakes with `testbed.api`, or return an empty string."""
    if "'coroutine'" in message:
        return 'add "await" before the call'
    if "'Message'" in message or "'Gradient'" in message:
        return 'use its ".vector"'
    if "object can't be awaited" in message:
        return 'remove the "await"'
    if isinstance(error, AttributeError) and error.name in ("copy", "dtype", "nbytes", "shape"):
        return "use a NumPy array"
    if isinstance(error, AttributeError) and error.name:
        names = [name for name in dir(error.obj) if not name.startswith("_")]
        return suggest_name(error.name, names)
    return ""


def _locate_error(path: Path, error: BaseException) -> str:
    """Return `path:line` for the innermost traceback frame in `path`, or just the path if there is none."""
    frames = [(frame.f_code.co_filename, line) for frame, line in traceback.walk_tb(error.__traceback__)]
    lines = [line for file, line in frames if file == str(path)]
    return f"{path}:{lines[-1]}" if lines else str(path)


def suggest_name(name: str, choices: Iterable[str]) -> str:
    """Suggest the Python name that is closest to a misspelt one, or return an empty string."""
    by_folded_name = {choice.casefold(): choice for choice in choices}
    for match in difflib.get_close_matches(name.casefold(), by_folded_name, n=1):
        return f'did you mean "{by_folded_name[match]}"?'
    return ""
