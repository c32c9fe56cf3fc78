"""Statements whose effect a plain script would keep, but which a loader or a run in another process does not see.

The results are only used for warnings, so the source is inspected and names are matched by their spelling.
"""

from __future__ import annotations

import ast
import re
import symtable
import sys
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple, TypeAlias

from testbed.usercode.definitions import iter_main_texts
from testbed.usercode.manifest import Manifest
from testbed.usercode.reference import Reference

Variable: TypeAlias = tuple[str, ...]
"""A name, followed by attributes or constant keys."""
_MUTATING_METHODS = (
    "add", "append", "copy_", "extend", "fit", "fit_transform", "insert", "partial_fit", "setdefault", "update",
)  # fmt: skip
_SEEDS_ALL = r"(\w+\.)*(seed_everything|set_seed)"
_SEED_FUNCTIONS = {
    "random": rf"random\.seed|{_SEEDS_ALL}",
    "numpy": rf"(np|numpy)\.random\.seed|{_SEEDS_ALL}",
    "torch": rf"(torch\.(random\.)?)?manual_seed|{_SEEDS_ALL}",
}


class GlobalWrite(NamedTuple):
    """A statement of a loader that changes a global."""

    name: str
    file: Path
    line: int
    reader: str
    """Reference to the function that uses the global."""


def find_lost_seeds(loader: str, generators: Iterable[str]) -> list[str]:
    """Return the calls with which the running script seeds these global RNGs, unless the loader seeds them too."""
    calls = []
    for generator in generators:
        found = _list_seed_calls(iter_main_texts(), generator)
        if not found or _sets_seed_zero(found[0]):  # loaders get that seed
            continue
        if not _list_seed_calls(map(Path.read_bytes, _list_sources([loader])), generator):
            calls.append(ast.unparse(found[0]))
    return list(dict.fromkeys(calls))


def _sets_seed_zero(call: ast.Call) -> bool:
    script = vars(sys.modules["__main__"])
    return any(str(script.get(text, text)) == "0" for text in map(ast.unparse, call.args))


def _list_seed_calls(texts: Iterable[str | bytes], generator: str) -> list[ast.Call]:
    calls = (node for text in texts for node in ast.walk(_parse(text)) if isinstance(node, ast.Call))
    return [call for call in calls if re.fullmatch(_SEED_FUNCTIONS[generator], ast.unparse(call.func))]


def find_global_write(loader: str, readers: list[str]) -> GlobalWrite | None:
    """Return a statement that only the loader executes, and that changes a global which one of `readers` uses."""
    code = _Code(_list_sources([loader, *readers]))
    called_by_runs = code.trace([*code.used_on_import, *(Reference.parse(name).name for name in readers)])
    for definition in code.trace([Reference.parse(loader).name]):
        if definition in called_by_runs:
            continue
        for written, line in code.iter_writes(definition):
            for reader in readers:
                if code.uses(Reference.parse(reader).name, written):
                    return GlobalWrite(written[0], code.files[definition], line, reader)
    return None


class _Code:
    """The top-level functions and classes of some files, and the globals that they use."""

    def __init__(self, files: list[Path]) -> None:
        self.files: dict[ast.stmt, Path] = {}
        self.used_on_import: list[str] = []
        self._modules = {file.stem for file in files}
        self._definitions: dict[str, list[ast.stmt]] = {}
        self._defined: set[str] = set()
        for file in files:
            for statement in _parse(file.read_bytes()).body:
                self._add(statement, file)

    def _add(self, statement: ast.stmt, file: Path) -> None:
        if isinstance(statement, ast.FunctionDef | ast.ClassDef):
            self.files[statement] = file
            self._definitions.setdefault(statement.name, []).append(statement)
            self._defined.add(statement.name)
        elif not (isinstance(statement, ast.If) and "__main__" in ast.unparse(statement.test)):
            for node in ast.walk(statement):
                if isinstance(node, ast.Call):
                    self.used_on_import += self._strip_module(_read_variable(node.func))[:1]
                elif isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store):
                    self._defined.add(node.id)

    def trace(self, names: list[str]) -> list[ast.stmt]:
        """Return the definitions with these names, and those that they refer to."""
        found = []
        pending = list(names)
        while pending:
            for definition in self._definitions.get(pending.pop(), ()):
                if definition not in found:
                    found.append(definition)
                    pending += [variable[0] for variable in self._iter_globals(definition)]
        return found

    def uses(self, name: str, variable: Variable) -> bool:
        """Return whether a function uses a variable, a part of it or an object that contains it."""
        others = (other for definition in self.trace([name]) for other in self._iter_globals(definition))
        return any(other[: len(variable)] == variable[: len(other)] for other in others)

    def iter_writes(self, definition: ast.stmt) -> Iterator[tuple[Variable, int]]:
        """Yield the globals that a definition changes, with their lines."""
        names = _list_global_names(definition)
        for variable, node in _iter_changes(definition):
            if variable and variable[0] in names and self._strip_module(variable)[0] in self._defined:
                yield self._strip_module(variable), node.lineno

    def _iter_globals(self, definition: ast.stmt) -> Iterator[Variable]:
        names = _list_global_names(definition)
        nodes = list(ast.walk(definition))
        prefixes = {node.value for node in nodes if isinstance(node, ast.Attribute | ast.Subscript)}
        skipped = prefixes | {node for _, node in _iter_changes(definition)}
        for variable in (_read_variable(node) for node in nodes if node not in skipped):
            if variable and variable[0] in names:
                yield self._strip_module(variable)

    def _strip_module(self, variable: Variable) -> Variable:
        if len(variable) > 1 and variable[0] in self._modules - self._defined:
            return variable[1:]
        return variable


def _iter_changes(definition: ast.stmt) -> Iterator[tuple[Variable, ast.expr]]:
    """Yield each variable that a definition assigns or changes with a method, and the expression that does so."""
    statements = {node.value for node in ast.walk(definition) if isinstance(node, ast.Expr)}
    for node in ast.walk(definition):
        if isinstance(node, ast.Name | ast.Attribute | ast.Subscript) and isinstance(node.ctx, ast.Store):
            yield _read_variable(node), node
        elif isinstance(node, ast.Call) and isinstance(method := node.func, ast.Attribute):
            variable = _read_variable(method.value)
            if method.attr == "update" and variable and not node.args:
                yield from (((*variable, str(keyword.arg)), method) for keyword in node.keywords)
            elif method.attr in _MUTATING_METHODS and (method.attr != "add" or node in statements):  # not Tensor.add
                yield variable, method


def _read_variable(node: ast.AST) -> Variable:
    """Return the variable that an expression names, which is empty if there is none."""
    if isinstance(node, ast.Name):
        return (node.id,)
    if not isinstance(node, ast.Attribute | ast.Subscript) or not (parent := _read_variable(node.value)):
        return ()
    if isinstance(node, ast.Attribute):
        return (*parent, node.attr)
    if isinstance(node.slice, ast.Constant):
        return (*parent, str(node.slice.value))
    return parent


def _list_global_names(definition: ast.stmt) -> set[str]:
    names: set[str] = set()
    with suppress(SyntaxError):
        tables = symtable.symtable(ast.unparse(definition), "<string>", "exec").get_children()
        while tables:
            table = tables.pop()
            names.update(symbol.get_name() for symbol in table.get_symbols() if symbol.is_global())
            tables += table.get_children()
    return names


def _list_sources(references: list[str]) -> list[Path]:
    manifest = Manifest.from_references({reference: reference for reference in references})
    return list(dict.fromkeys(source.path for source in manifest.sources))


def _parse(text: str | bytes) -> ast.Module:
    try:
        return ast.parse(text)
    except (SyntaxError, ValueError):  # such as a notebook's cell that failed
        return ast.Module([], [])
