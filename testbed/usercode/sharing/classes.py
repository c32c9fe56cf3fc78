"""One class for each class statement, although a process may execute it several times. Guests import this module.

`isinstance` needs that. A notebook's class is in the file of each function or algorithm that uses it, and the model's
file runs again for each build. A file of the workload is loaded by its path, and other code may also import it.
"""

import __future__

import ast
import json
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from enum import Enum, StrEnum, auto
from types import CodeType
from typing import Any

PLAN_PREFIX = "# Shared with the other files of this notebook: "
"""Start of the comment in an exported file that gives the kind and the key of each shared global, as JSON."""
_ORIGINALS = "__testbed_originals__"
"""Key in a namespace for the file's own copies of the variables that shared classes use."""

type Namespace = dict[str, Any]


class SharedKind(StrEnum):
    """How a global of an exported file is shared. The first definition with its key serves all, unless stated."""

    CLASS = auto()
    WEIGHTED_CLASS = auto()
    """A class that uses a global with weights. Each build of the model needs its own."""
    PINNED_CLASS = auto()
    """A class that uses a variable which its file rebinds. The file keeps its own, and the others take that."""
    VARIABLE = auto()
    """A mutable value that a class uses."""
    ARRAY = auto()
    """A variable with tensors or arrays. Each file keeps its own, as a model may train them in place."""


_values: dict[str, Any] = {}
_holders: dict[str, dict[tuple[str, bool], Namespace]] = {}
"""The namespaces that follow each key's value, by their file and by whether they are its first."""


def forget_shared() -> None:
    """Forget the shared classes and variables."""
    _values.clear()
    _holders.clear()


def execute_file(text: bytes, code: CodeType, namespace: Namespace, *, is_build: bool = False) -> None:
    """Execute a file's `code`. If it was exported, it takes the classes that the notebook's other files have defined.

    With `is_build`, the namespace serves one build of the model, and gives nothing to the others.
    """
    _, has_plan, rest = text.rpartition(f"\n{PLAN_PREFIX}".encode())
    if not has_plan:
        exec(code, namespace)
        return
    plan = json.loads(rest.partition(b"\n")[0])
    originals: dict[str, tuple[str, SharedKind, Any]] = {}
    namespace[_ORIGINALS] = originals

    def share() -> None:
        for name in [name for name in plan if name in namespace]:
            kind, key = plan.pop(name)
            if kind in (SharedKind.VARIABLE, SharedKind.ARRAY):
                originals[key] = name, kind, namespace[name]
            if kind == SharedKind.PINNED_CLASS:
                if not is_build:
                    _replace(key, name, namespace[name])
                continue
            if not is_build:
                # A file's first execution may own classes. Those between it and the latest need not stay in memory.
                holders = _holders.setdefault(key, {})
                is_first = (namespace["__file__"], True) not in holders
                holders[namespace["__file__"], is_first] = namespace
                _values.setdefault(key, namespace[name])
            if kind != SharedKind.ARRAY and not (is_build and kind == SharedKind.WEIGHTED_CLASS):
                namespace[name] = _values.get(key, namespace[name])

    _execute_statements(text, code, namespace, share)


@contextmanager
def lend_variables(namespace: Namespace, *, is_build: bool) -> Iterator[None]:
    """Make the shared classes use a file's own variables, in a block that calls its function.

    A build lends only its arrays, and takes them back, because the model may keep and train them. A loader's variables
    stay, because its classes may later read what it has put there.
    """
    lent = []
    for key, (name, kind, value) in namespace.get(_ORIGINALS, {}).items():
        if not is_build:
            _replace(key, name, value)
        elif kind == SharedKind.ARRAY:
            for holder in _holders.get(key, {}).values():
                lent.append((holder, name, holder[name]))
                holder[name] = value
    try:
        yield
    finally:
        for holder, name, value in lent:
            holder[name] = value


def _replace(key: str, name: str, value: Any) -> None:
    _values[key] = value
    for holder in _holders.get(key, {}).values():
        holder[name] = value


def execute_again(text: bytes, code: CodeType, namespace: Namespace, module_name: str) -> None:
    """Execute a module's unchanged file in its own namespace, under `module_name`, and keep its classes."""
    old_name = namespace["__name__"]
    classes = {
        value.__qualname__: value for value in namespace.values()
        if isinstance(value, type) and value.__module__ == old_name
    }  # fmt: skip
    for name in [name for name in namespace if not name.startswith("__")]:
        del namespace[name]
    namespace["__name__"] = module_name

    def restore_classes() -> None:
        for name, new in list(namespace.items()):
            if isinstance(new, type) and new.__module__ == module_name:
                old = classes.get(new.__qualname__, new)
                if old is not new and vars(old).get("__firstlineno__") == vars(new).get("__firstlineno__"):
                    _copy_attributes(new, old)
                    namespace[name] = old
                    # A decorator may have put the new class in a registry.
                    for table in [value for value in namespace.values() if type(value) is dict]:
                        table.update({key: old for key, value in table.items() if value is new})

    _execute_statements(text, code, namespace, restore_classes)


def _copy_attributes(source: type, target: type) -> None:
    """Copy a class's data, which its body may have drawn at random."""
    target.__module__ = source.__module__
    if "__firstlineno__" in vars(source):  # setting the module has deleted it
        target.__firstlineno__ = source.__firstlineno__  # type: ignore[attr-defined]
    if not issubclass(source, Enum):
        for name, value in vars(source).items():
            is_data = not (callable(value) or hasattr(value, "__get__"))
            if is_data and not name.startswith(("__", "_abc_")):
                setattr(target, name, value)


def _execute_statements(text: bytes, code: CodeType, namespace: Namespace, after_each: Callable[[], None]) -> None:
    """Execute a file statement by statement, so that a class is replaced before anything derives from it or uses it."""
    flags = code.co_flags & __future__.annotations.compiler_flag
    for statement in ast.parse(text).body:
        exec(compile(ast.Module([statement], []), code.co_filename, "exec", flags, dont_inherit=True), namespace)
        after_each()
