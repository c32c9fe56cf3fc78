"""Loading of custom code referenced as `./custom.py`, `./custom.py:function` or `package.module:function`.

`./corpus.txt:characters` refers to a text file used as a dataset.

Each file is executed from source in a separate module, so no bytecode is cached and files with the same name do not
clash. Guests import this module, so heavy imports are deferred.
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
from testbed.spec.table_reference import TABLE_SUFFIXES, is_table

USER_FILE_SUFFIXES = (".py", ".txt")
"""File suffixes allowed in a reference."""
MAX_ERROR_LENGTH = 500
"""Maximum number of characters quoted from an exception message, which may contain entire arrays."""


class UserCodeError(UserError, ValueError):
    """Failure to load or run custom code."""


def is_user_code(name: str) -> bool:
    """Return whether a dataset or model name refers to custom code rather than a built-in."""
    return ":" in name


def format_unknown_name(name: str, kind: str, choices: Iterable[str]) -> str:
    """Format an error for an unknown name, with a hint if it looks like a reference to custom code."""
    from testbed.spec.parsing.diagnostics import format_unknown, quote  # imports pydantic

    if name.endswith(".py"):
        return f"{quote(name)} is not {kind}; add the function name, e.g. {name}:function."
    if name.endswith(".txt"):
        return f"{quote(name)} is not {kind}; to load a text file as a dataset, use {name}:characters."
    if name.lower().endswith(TABLE_SUFFIXES):
        return f"{quote(name)} is not {kind}; to load a table, name its label column: {{files: {name}, label: COLUMN}}."
    if "/" in name or name.startswith("."):
        return f"{quote(name)} is not {kind}; specify a file and a function, e.g. ./custom.py:function."
    return format_unknown(name, kind, choices)


def resolve_reference(name: str, base_dir: Path) -> str:
    """Resolve the file of a reference against `base_dir`. Module references are returned unchanged."""
    source, _, function = name.rpartition(":")
    is_file = source.endswith(USER_FILE_SUFFIXES) or is_table(name)
    return f"{(base_dir / source).resolve()}:{function}" if is_file else name


def find_source_files(name: str) -> list[Path]:
    """Return the source file of a reference, followed by the other files of its package, if any."""
    source = name.rpartition(":")[0]
    if source.endswith(USER_FILE_SUFFIXES):
        return [Path(source)]
    if is_table(name):
        return []
    try:
        spec, package = (importlib.util.find_spec(module) for module in (source, source.partition(".")[0]))
    except (Exception, SystemExit):  # find_spec imports the parent package, which may raise anything
        return []  # the actual import reports the error
    origin = [Path(spec.origin)] if spec and spec.origin else []
    roots = (package.submodule_search_locations if package else None) or ()
    return origin + sorted(file for root in roots for file in Path(root).rglob("*.py") if file not in origin)


def read_sources(files: Iterable[Path]) -> bytes:
    """Concatenate the contents of the existing files, for hashing."""
    return b"".join(file.read_bytes() for file in files if file.is_file())


def load_function(name: str) -> Callable[..., Any]:
    """Load the function referenced by `file.py:function` or `module:function`.

    Raises:
        UserCodeError: If the import fails or the module has no such callable.
    """
    source, _, function = name.rpartition(":")
    module = import_file(Path(source)) if source.endswith(".py") else _import_module(source)
    target: Any = getattr(module, function, None)
    if not callable(target):
        from testbed.spec.parsing.diagnostics import format_unknown  # imports pydantic

        choices = [attr for attr, value in vars(module).items() if callable(value) and not attr.startswith("_")]
        message = format_unknown(function, "a function in this module", choices).removesuffix(".")
        raise UserCodeError(f"{source}: {message}")
    return target  # type: ignore[no-any-return]


def call_user_function(name: str, action: str, *args: Any) -> Any:
    """Call a custom function. `action` describes the call in error messages, as in "building the model".

    Raises:
        UserCodeError: If loading or calling the function fails.
    """
    function = load_function(name)
    try:
        with chdir("."):  # restores the working directory if the function changes it
            return function(*args)
    except (Exception, SystemExit) as error:
        raise UserCodeError(format_call_error(name, action, error)) from error


def describe_type(value: object) -> str:
    """Describe the type of a return value for an error message."""
    return "None" if value is None else f"an object of type {type(value).__name__}"


def _import_module(name: str) -> ModuleType:
    try:
        return importlib.import_module(name)
    except (Exception, SystemExit) as error:
        raise UserCodeError(format_import_error(Path(name), error)) from error


@cache
def import_file(path: Path) -> ModuleType:
    """Import a file once per process. The file may import other modules from its directory.

    Raises:
        UserCodeError: If the file cannot be read, compiled or executed.
    """
    module = ModuleType(f"user:{path}")
    module.__file__ = str(path)
    code = _compile_file(path)
    sys.modules[module.__name__] = module  # required to resolve dataclass annotations and type hints
    if (directory := str(path.parent.resolve())) not in sys.path:
        sys.path.append(directory)  # append, so that local files cannot shadow libraries
    try:
        with chdir("."):
            exec(code, module.__dict__)
    except (Exception, SystemExit) as error:
        del sys.modules[module.__name__]
        raise UserCodeError(format_import_error(path, error)) from error
    return module


def _compile_file(path: Path) -> Any:
    try:
        return compile(path.read_bytes(), str(path), "exec", dont_inherit=True)
    except FileNotFoundError:
        raise UserCodeError(f"no such file: {path}; check the path") from None
    except IsADirectoryError:
        raise UserCodeError(f"{path} is a directory; expected a Python file") from None
    except OSError as error:
        raise UserCodeError(f"cannot read {path}: {error.strerror}; check the path") from None
    except SyntaxError as error:
        location = f"{path}:{error.lineno}" if error.lineno else str(path)
        raise UserCodeError(f"{location}: syntax error: {error.msg}") from None
    except (ValueError, RecursionError, MemoryError) as error:
        raise UserCodeError(f"{path}: invalid Python source: {error}") from None


def format_import_error(path: Path, error: BaseException) -> str:
    """Format an exception raised while importing a file, with its line number."""
    if isinstance(error, SyntaxError) and error.filename == str(path):
        return f"{path}:{error.lineno}: syntax error: {error.msg}"
    if isinstance(error, ModuleNotFoundError):
        return f"{_locate_error(path, error)}: no module named {error.name}; install it or remove the import"
    return format_user_error(path, "importing the file", error)


def format_call_error(name: str, action: str, error: BaseException) -> str:
    """Format an exception raised by a custom function, with its file and line number."""
    return format_user_error((find_source_files(name) or [Path(name)])[0], action, error)


def format_user_error(path: Path, action: str, error: BaseException) -> str:
    """Format an exception raised by the code in `path` during `action`."""
    try:
        message = " ".join(str(error).encode(errors="backslashreplace").decode().split())
    except Exception:  # the exception's __str__ raised
        message = ""
    if len(message) > MAX_ERROR_LENGTH:
        message = f"{message[:MAX_ERROR_LENGTH]}..."
    reason = f"{type(error).__name__}: {message}" if message else type(error).__name__
    hint = _suggest_fix(error, message)
    return f"{_locate_error(path, error)}: {action} failed with {reason}" + (f"; {hint}" if hint else "")


def _suggest_fix(error: BaseException, message: str) -> str:
    """Suggest a fix for common mistakes with `testbed.api`, or return an empty string."""
    from testbed.spec.parsing.diagnostics import find_closest

    if "'coroutine'" in message:
        return 'add "await" before the call'
    if "'Message'" in message or "'Gradient'" in message:
        return 'use its ".vector"'
    if "can't be used in 'await' expression" in message:
        return 'remove the "await"'
    if isinstance(error, AttributeError) and error.name in ("copy", "dtype", "nbytes", "shape"):
        return "use a NumPy array"
    if isinstance(error, AttributeError) and error.name:
        names = [name for name in dir(error.obj) if not name.startswith("_")]
        if closest := find_closest(error.name, names):
            return f'did you mean "{closest}"?'
    return ""


def _locate_error(path: Path, error: BaseException) -> str:
    """Return `path:line` for the innermost traceback frame in `path`, or just the path if there is none."""
    frames = [(frame.f_code.co_filename, line) for frame, line in traceback.walk_tb(error.__traceback__)]
    lines = [line for file, line in frames if file == str(path)]
    return f"{path}:{lines[-1]}" if lines else str(path)
