"""Print the names that the source takes from platform-dependent standard modules and that this interpreter lacks.

Usage: python optional_names.py DIRECTORY...

CPython omits a function or constant if the C headers that it was built with do not define it. This script needs only
the standard library, so that it runs on any interpreter.
"""

import ast
import importlib
import json
import sys
from collections.abc import Iterator
from pathlib import Path

MODULES = frozenset(
    {"asyncio", "ctypes", "errno", "fcntl", "mmap", "multiprocessing", "os", "resource", "select", "selectors"}
    | {"signal", "socket", "stat", "subprocess", "sys", "termios", "threading", "time"}
)
RELEVANT_NODES = (ast.Attribute, ast.Call, ast.Import, ast.ImportFrom)


def find_uses(tree: ast.Module) -> Iterator[tuple[int, str, str]]:
    """Yield the line, module and name of each use, including those through `getattr` and `hasattr`."""
    nodes = [node for node in ast.walk(tree) if isinstance(node, RELEVANT_NODES)]
    imports = [alias for node in nodes if isinstance(node, ast.Import) for alias in node.names]
    modules = {alias.asname or alias.name: alias.name for alias in imports if alias.name in MODULES}
    for node in nodes:
        match node:
            case ast.Attribute(value=ast.Name(id=owner), attr=name, ctx=ast.Load()) if owner in modules:
                yield node.lineno, modules[owner], name
            case ast.Call(
                func=ast.Name(id="getattr" | "hasattr"), args=[ast.Name(id=owner), ast.Constant(value=str(name)), *_]
            ) if owner in modules:
                yield node.lineno, modules[owner], name
            case ast.ImportFrom(module=str(module), level=0) if module in MODULES:
                yield from ((node.lineno, module, alias.name) for alias in node.names)


def is_defined(module: str, name: str) -> bool:
    """Return whether `name` is an attribute or a submodule of `module`."""
    if hasattr(importlib.import_module(module), name):
        return True
    try:
        importlib.import_module(f"{module}.{name}")
    except ImportError:
        return False
    return True


def find_missing(directories: list[str]) -> Iterator[tuple[str, int, str]]:
    """Yield the file, line and qualified name of each use of a name that this interpreter lacks."""
    for directory in directories:
        for file in sorted(Path(directory).rglob("*.py")):
            tree = ast.parse(file.read_bytes(), str(file))
            for line, module, name in find_uses(tree):
                if not is_defined(module, name):
                    yield str(file), line, f"{module}.{name}"


if __name__ == "__main__":
    print(json.dumps(list(find_missing(sys.argv[1:]))))
