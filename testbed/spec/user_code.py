"""User code named by an experiment file: `./mine.py`, `./mine.py:function`, `package.module:function`.

A text stands for a function that returns it as a data set: `./mine.txt:characters`.

A file is run from its source in a module of its own: nothing is cached on disk, and two files with the same name do
not clash. Guests import this module too, so it imports little.
"""

from __future__ import annotations

import importlib
import importlib.util
import sys
import traceback
from collections.abc import Callable, Iterable
from contextlib import chdir
from functools import cache
from pathlib import Path
from types import ModuleType
from typing import Any

from testbed.errors import UserError

FILES = (".py", ".txt")
"""Endings of the files that a name may begin with."""
LONGEST_REASON = 500
"""characters of an error's own message that are shown; some contain whole arrays."""


class CannotUse(UserError, ValueError):
    """User code cannot be used; the message says where, why, and what to do."""


def is_user_code(name: str) -> bool:
    """Whether the name of a data set or a model is a user's function, not one of the project's own."""
    return ":" in name


def unknown_name(name: str, what: str, known: Iterable[str]) -> str:
    """The message for an unknown name, which may have been meant as user code."""
    from testbed.spec.parsing.diagnostics import (  # and with it pydantic, which is slow to import in guests
        shown,
        unknown,
    )

    if name.endswith(".py"):
        return f"{shown(name)} is not {what}; name the function in it, like {name}:function."
    if name.endswith(".txt") and what == "a data set":
        return f"{shown(name)} is not {what}; write {name}:characters."
    if "/" in name or name.startswith("."):
        return f"{shown(name)} is not {what}; name a file and the function in it, like ./mine.py:function."
    return unknown(name, what, known)


def resolved(name: str, folder: Path) -> str:
    """A name with the absolute path of its file, which is relative to `folder`; names without a file are unchanged."""
    where, _, function = name.rpartition(":")
    return f"{(folder / where).resolve()}:{function}" if where.endswith(FILES) else name


def code_files(name: str) -> list[Path]:
    """The files behind a user's function: its own first, then the rest of its package, if any."""
    where = name.rpartition(":")[0]
    if where.endswith(FILES):
        return [Path(where)]
    try:
        own, package = (importlib.util.find_spec(module) for module in (where, where.partition(".")[0]))
    except (Exception, SystemExit):  # this runs the package, which may raise anything
        return []  # importing it will say what is wrong
    first = [Path(own.origin)] if own and own.origin else []
    folders = (package.submodule_search_locations if package else None) or ()
    return first + sorted(file for folder in folders for file in Path(folder).rglob("*.py") if file not in first)


def text_of(files: Iterable[Path]) -> bytes:
    """The contents of all files that exist, for a hash that changes with any of them."""
    return b"".join(file.read_bytes() for file in files if file.is_file())


def function_of(name: str) -> Callable[..., Any]:
    """The function that `file.py:function` or `module:function` names; CannotUse if there is none to call."""
    where, _, function = name.rpartition(":")
    module = module_of_file(Path(where)) if where.endswith(".py") else _module_named(where)
    target: Any = getattr(module, function, None)
    if not callable(target):
        from testbed.spec.parsing.diagnostics import unknown  # and with it pydantic, which is slow to import in guests

        known = [word for word, value in vars(module).items() if callable(value) and not word.startswith("_")]
        raise CannotUse(f"{where}: {unknown(function, 'a function there', known).removesuffix('.')}")
    return target  # type: ignore[no-any-return]


def call(name: str, doing: str, *arguments: Any) -> Any:
    """Call a user's function; CannotUse, with the line, if it fails."""
    function = function_of(name)
    try:
        with chdir("."):  # restores the working directory if the function changes it
            return function(*arguments)
    except (Exception, SystemExit) as error:
        raise CannotUse(call_failed(name, doing, error)) from error


def type_name(value: object) -> str:
    """What a function of the user's own has returned, for messages."""
    return "nothing" if value is None else f"an object of the type {type(value).__name__}"


def _module_named(name: str) -> ModuleType:
    try:
        return importlib.import_module(name)
    except (Exception, SystemExit) as error:
        raise CannotUse(import_failed(Path(name), error)) from error


@cache
def module_of_file(path: Path) -> ModuleType:
    """The module of a file, which runs once per process and may import files in its folder; CannotUse if it fails."""
    module = ModuleType(f"own:{path}")
    module.__file__ = str(path)
    code = _code(path)
    sys.modules[module.__name__] = module  # dataclasses and type hints look there for the names they need
    if (folder := str(path.parent.resolve())) not in sys.path:
        sys.path.append(folder)  # at the end, so that nothing there hides a library
    try:
        with chdir("."):
            exec(code, module.__dict__)
    except (Exception, SystemExit) as error:
        del sys.modules[module.__name__]
        raise CannotUse(import_failed(path, error)) from error
    return module


def _code(path: Path) -> Any:
    try:
        return compile(path.read_bytes(), str(path), "exec", dont_inherit=True)
    except FileNotFoundError:
        raise CannotUse(f"there is no file {path}; check the path") from None
    except IsADirectoryError:
        raise CannotUse(f"{path} is a folder; name a file in it") from None
    except OSError as error:
        raise CannotUse(f"{path} cannot be read: {error.strerror}; check the path") from None
    except SyntaxError as error:
        where = f"{path}:{error.lineno}" if error.lineno else str(path)
        raise CannotUse(f"{where}: is not Python: {error.msg}; correct that line") from None
    except (ValueError, RecursionError, MemoryError) as error:
        raise CannotUse(f"{path}: is not Python: {error}; name a Python file") from None


def import_failed(path: Path, error: BaseException) -> str:
    """The message for an error that importing a file has raised, with its line."""
    if isinstance(error, SyntaxError) and error.filename == str(path):
        return f"{path}:{error.lineno}: is not Python: {error.msg}; correct that line"
    if isinstance(error, ModuleNotFoundError):
        return f"{_raised_in(path, error)}: cannot find the module {error.name}; install it, or remove the import"
    return failure(path, "importing the file", error)


def call_failed(name: str, doing: str, error: BaseException) -> str:
    """The message for an error that a user's function has raised, with the line in its file."""
    return failure((code_files(name) or [Path(name)])[0], doing, error)


def failure(path: Path, doing: str, error: BaseException) -> str:
    """The message for an error that code in a file has raised while `doing` something."""
    try:
        said = " ".join(str(error).encode(errors="backslashreplace").decode().split())
    except Exception:  # its own method fails, too
        said = ""
    if len(said) > LONGEST_REASON:
        said = f"{said[:LONGEST_REASON]}..."
    reason = f"{type(error).__name__}: {said}" if said else type(error).__name__
    return f"{_raised_in(path, error)}: {doing} fails with {reason}; {_remedy(error, said)}"


def _remedy(error: BaseException, said: str) -> str:
    """What to do about an error; mistakes that many make with `testbed.api` have remedies of their own."""
    from testbed.spec.parsing.diagnostics import nearest

    if "'coroutine'" in said:
        return 'write "await" before the call'
    if "'Message'" in said or "'Gradient'" in said:
        return 'use its ".vector"'
    if "can't be used in 'await' expression" in said:
        return 'leave out the "await"'
    if isinstance(error, AttributeError) and error.name in ("copy", "dtype", "nbytes", "shape"):
        return "use a NumPy array"
    if isinstance(error, AttributeError) and error.name:
        names = [name for name in dir(error.obj) if not name.startswith("_")]
        if meant := nearest(error.name, names):
            return f'did you mean "{meant}"?'
    return "correct it"


def _raised_in(path: Path, error: BaseException) -> str:
    """The file, and its last line in the error's traceback."""
    frames = [(frame.f_code.co_filename, line) for frame, line in traceback.walk_tb(error.__traceback__)]
    lines = [line for file, line in frames if file == str(path)]
    return f"{path}:{lines[-1]}" if lines else str(path)
