"""The user's own classes and functions as files, because runs are carried out by other processes, some in a guest.

What is defined in a module is used from there. What a notebook or a script defines is written to a file of its own,
with everything that it needs: imports, constants, other functions and classes.
"""

from __future__ import annotations

import ast
import builtins
import hashlib
import inspect
import re
import symtable
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path
from textwrap import dedent
from types import FunctionType, ModuleType
from typing import Any, TypeAlias

from testbed.api import Algorithm
from testbed.errors import UserError
from testbed.paths import cache_folder

Definition: TypeAlias = type | FunctionType
_REMEDY = "define it in a file, and use the name of that, like ./mine.py"


def file_of(value: Any) -> str:
    """Return the name by which an experiment file refers to an algorithm's class, or a function for data or a model.

    UserError for anything else, and for what cannot be written to a file.
    """
    if not isinstance(value, (type, FunctionType)):
        raise UserError(f"{value!r} cannot be used in an experiment; use a string, a number, a list or a mapping")
    if not value.__name__.isidentifier():
        raise UserError("a lambda cannot be used in an experiment, as it has no name; define the function with def")
    if isinstance(value, type):
        if not issubclass(value, Algorithm):
            fault = f"{value.__name__} is not a subclass of testbed.Algorithm"
            raise UserError(f"{fault}, so it cannot be used in an experiment")
        return str(_own_file(value) or _written(value))
    if "." in value.__module__:  # a package may import from itself
        return f"{value.__module__}:{value.__name__}"
    return f"{_own_file(value) or _written(value)}:{value.__name__}"


def _own_file(value: Definition) -> Path | None:
    """Return the file that defines it; None for a script, and for a file that defines several algorithms."""
    module = sys.modules.get(value.__module__)
    file = getattr(module, "__file__", None)
    if module is None or value.__module__ == "__main__" or not file or value.__qualname__ != value.__name__:
        return None
    others = [
        other for other in vars(module).values()
        if isinstance(other, type) and issubclass(other, Algorithm) and other.__module__ == module.__name__
    ]  # fmt: skip
    return None if isinstance(value, type) and len(others) > 1 else Path(file).resolve()


def _written(value: Definition) -> Path:
    """Write the definition and all that it needs to a file, whose path depends on its content, and return that."""
    parts = _Parts()
    parts.add(value)
    head = f'"""{value.__name__}, as it was defined in Python."""\n\nfrom __future__ import annotations'
    text = "\n\n".join([head, *parts.texts]) + "\n"
    name = re.sub(r"(?<=[a-z0-9])(?=[A-Z])", "_", value.__name__).lower()
    folder = cache_folder() / "from-python" / hashlib.sha256(text.encode()).hexdigest()[:16]
    folder.mkdir(parents=True, exist_ok=True)
    file = folder / f"{name}.py"
    file.write_text(text, encoding="utf-8")
    return file


class _Parts:
    """The definitions of a file, each after those that it needs."""

    def __init__(self) -> None:
        self.texts: list[str] = []
        self._known: set[str] = set()

    def add(self, value: Definition) -> None:
        """Add the source of a definition, after that of everything it refers to."""
        self._known.add(value.__name__)
        source = _source(value)
        there = vars(sys.modules[value.__module__])
        for name in _names(source):
            if name in there and name not in self._known and not hasattr(builtins, name):
                self._add_named(name, there[name], value)
        self.texts.append(source)

    def _add_named(self, name: str, value: Any, user: Definition) -> None:
        self._known.add(name)
        if isinstance(value, ModuleType):
            self.texts.append(f"import {value.__name__} as {name}" if name != value.__name__ else f"import {name}")
        elif isinstance(value, (type, FunctionType)) and value.__module__ == user.__module__:
            self.add(value)
            if name != value.__name__:
                self.texts.append(f"{name} = {value.__name__}")
        elif (found := _importable(value)) is not None:
            module, own = found
            self.texts.append(f"from {module} import {own}" + (f" as {name}" if name != own else ""))
        else:
            self.texts.append(f"{name} = {_literal(name, value, user)}")


def _importable(value: Any) -> tuple[str, str] | None:
    """Return the module and the name from which the same object can be imported; None if there are none."""
    module, name = getattr(value, "__module__", None), getattr(value, "__name__", None) or getattr(value, "_name", None)
    if not isinstance(module, str) or not isinstance(name, str) or module == "__main__":
        return None
    return (module, name) if getattr(sys.modules.get(module), name, None) is value else None


def _literal(name: str, value: Any, user: Definition) -> str:
    """Return the Python literal of a constant. UserError if it has none."""
    try:
        if ast.literal_eval(repr(value)) == value:
            return repr(value)
    except (ValueError, SyntaxError, TypeError, MemoryError, RecursionError):
        pass
    kind = type(value).__name__
    raise UserError(
        f"{user.__name__} needs {name}, a {kind}, which cannot be written to a file; create it inside, or {_REMEDY}"
    )


def _names(source: str) -> Iterator[str]:
    """Yield the global names that a definition uses, in the order of its scopes."""
    waiting = [symtable.symtable(source, "<own>", "exec")]
    outermost = waiting[0]
    while waiting:
        table = waiting.pop(0)
        yield from (
            symbol.get_name() for symbol in table.get_symbols()
            # A class body looks up globally what it has not assigned yet, as in `Hyper = Hyper`.
            if symbol.is_referenced()
            and (symbol.is_global() or table.get_type() == "class" or (table is outermost and not symbol.is_assigned()))
        )  # fmt: skip
        waiting += table.get_children()


def _source(value: Definition) -> str:
    """Return the source of a definition, as it was when last run."""
    try:
        return dedent(inspect.getsource(value)).rstrip()
    except (OSError, TypeError):  # of a class in a notebook, before Python 3.13
        for cell in reversed(_cells()):
            for node in ast.parse(cell).body:
                if isinstance(node, ast.ClassDef) and node.name == value.__name__:
                    first = min([node.lineno, *(one.lineno for one in node.decorator_list)])
                    return "\n".join(cell.splitlines()[first - 1 : node.end_lineno])
    raise UserError(f"the source of {value.__name__} cannot be found; {_REMEDY}")


def _cells() -> list[str]:
    """Return the notebook's cells that have been run, as Python."""
    shell: Any = getattr(builtins, "get_ipython", lambda: None)()
    known: Mapping[str, Any] = vars(sys.modules["__main__"])
    if shell is None:
        return []
    texts = [shell.transform_cell(cell) for cell in known.get("In", [])]
    return [text for text in texts if _parses(text)]


def _parses(text: str) -> bool:
    try:
        ast.parse(text)
    except (SyntaxError, ValueError):
        return False
    return True
