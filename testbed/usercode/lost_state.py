"""Statements whose effect a plain script would keep, but which a loader or a run in another process does not see.

The results are only used for warnings, so seeds and the uses of a global are matched by their spelling.
"""

import ast
import re
import symtable
import sys
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path

from testbed.usercode.definitions import iter_main_texts
from testbed.usercode.manifest import Manifest
from testbed.usercode.reference import Reference

type Variable = tuple[str, ...]
"""A name, followed by attributes or constant keys."""
_SEEDS_ALL = r"(\w+\.)*(seed_everything|set_seed)"
_SEED_FUNCTIONS = {
    "random": rf"random\.seed|{_SEEDS_ALL}",
    "numpy": rf"(np|numpy)\.random\.seed|{_SEEDS_ALL}",
    "torch": rf"(torch\.(random\.)?)?manual_seed|{_SEEDS_ALL}",
}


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


def find_lost_globals(loader: str, readers: list[str], changes: Mapping[str, bool]) -> dict[str, str]:
    """Return each changed global that one of `readers` uses, with that reader.

    `changes` says whether the loader changed a global, or a member such as `CONFIG.mean`.
    """
    code = _Code(_list_sources([loader, *readers]))
    loading = code.trace(loader)
    called = {definition: reader for reader in reversed(readers) for definition in code.trace(reader)}
    if loading and loading[0] in called:
        return {}
    lost: dict[str, str] = {}
    caches = set()
    for definition, reader in called.items():
        for variable, is_read in code.iter_globals(definition):
            prefixes = (".".join(variable[:length]) for length in range(len(variable), 0, -1))
            if not next((changes[prefix] for prefix in prefixes if prefix in changes), False):
                continue
            if is_read and not (variable[-1] == "setdefault" and definition in loading):
                lost.setdefault(variable[0], reader)
            elif definition in loading and isinstance(definition, ast.FunctionDef):  # runs fill it themselves
                caches.add(variable[0])
    return {name: reader for name, reader in lost.items() if name not in caches}


class _Code:
    """The top-level functions and classes of some files, and the globals that they use."""

    def __init__(self, files: list[Path]) -> None:
        self._modules = {file.stem for file in files}
        self._definitions: dict[str, list[ast.stmt]] = {}
        for file in files:
            for statement in _parse(file.read_bytes()).body:
                if isinstance(statement, ast.FunctionDef | ast.ClassDef):
                    self._definitions.setdefault(statement.name, []).append(statement)
                elif isinstance(statement, ast.Import):
                    self._modules |= {item.asname or "" for item in statement.names if item.name in self._modules}

    def trace(self, reference: str) -> list[ast.stmt]:
        """Return the definition of a function or class, followed by those that it refers to."""
        found = []
        pending = [Reference.parse(reference).name]
        while pending:
            for definition in self._definitions.get(pending.pop(), ()):
                if definition not in found:
                    found.append(definition)
                    pending += [variable[0] for variable, _ in self.iter_globals(definition)]
        return found

    def iter_globals(self, definition: ast.stmt) -> Iterator[tuple[Variable, bool]]:
        """Yield the globals of a definition, and whether it needs their values. `log.append(x)` does not."""
        names = _list_global_names(definition)
        nodes = list(ast.walk(definition))
        prefixes = {node.value for node in nodes if isinstance(node, ast.Attribute | ast.Subscript)}
        for call in (node for node in nodes if isinstance(node, ast.Call) and _read_variable(node)):
            prefixes.add(call.args[0] if isinstance(call.func, ast.Name) else call.func)  # len(x) or x.get(key)
        procedures = {getattr(node.value, "func", None) for node in nodes if isinstance(node, ast.Expr)}
        for node in nodes:
            variable = _read_variable(node)
            if node not in prefixes and variable and variable[0] in names:
                is_read = node not in procedures and not isinstance(getattr(node, "ctx", None), ast.Store)
                yield variable, is_read
                if len(variable) > 1 and variable[0] in self._modules:
                    yield variable[1:], is_read


def _read_variable(node: ast.AST) -> Variable:
    """Return the variable that an expression names, which is empty if there is none."""
    if isinstance(node, ast.Name):
        return (node.id,)
    if isinstance(node, ast.Call) and ast.unparse(node.func) == "len" and node.args:
        node = ast.Attribute(node.args[0], "shape", ast.Load())
    if isinstance(node, ast.Call) and isinstance(node.func, ast.Attribute) and node.func.attr == "get" and node.args:
        node = ast.Subscript(node.func.value, node.args[0], ast.Load())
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
    except SyntaxError, ValueError:  # such as a notebook's cell that failed
        return ast.Module([], [])
