"""The source of a class, function or type alias, and the values of the variables of the functions that enclose it."""

import ast
import builtins
import inspect
import linecache
import symtable
import sys
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from textwrap import dedent
from types import FunctionType
from typing import Any, TypeAliasType

Definition = type | FunctionType | TypeAliasType
_FunctionNode = ast.FunctionDef | ast.AsyncFunctionDef
_DefinitionNode = ast.ClassDef | _FunctionNode | ast.TypeAlias
_MUTATING_METHODS = {"add", "append", "clear", "extend", "insert", "pop", "remove", "setdefault", "sort", "update"}


@dataclass(frozen=True)
class DefinitionSource:
    """A definition as it was written."""

    text: str
    node: _DefinitionNode
    enclosing: tuple[_FunctionNode, ...]
    """The functions inside which it was defined."""

    @property
    def name(self) -> str:
        """The name that the definition binds."""
        return _get_name(self.node)

    def list_enclosing_names(self) -> set[str]:
        """Return the local variables of the enclosing functions, which hide globals of the same name."""
        if not self.enclosing:
            return set()
        names: set[str] = set()
        tables = [symtable.symtable(ast.unparse(self.enclosing[0]), "<string>", "exec")]
        functions = {function.name for function in self.enclosing}
        while tables:
            table = tables.pop()
            if table.get_name() in functions and isinstance(table, symtable.Function):
                names.update(table.get_locals())
            tables += table.get_children()
        return names

    def find_import(self, name: str) -> str:
        """Return the statement with which an enclosing function imports a name, or an empty string."""
        for function in self.enclosing:
            for statement in function.body:
                if isinstance(statement, ast.Import | ast.ImportFrom) and name in map(_get_bound_name, statement.names):
                    return ast.unparse(statement)
        return ""


def find_lazy_imports(name: str, owner: Definition) -> list[str]:
    """Return statements that bind a global as the imports around a definition do, without loading anything."""
    return ["lazy " + ast.unparse(node).removeprefix("lazy ") for node in _iter_imports(name, owner)]


def list_submodules(name: str, owner: Definition) -> list[str]:
    """Return the submodules that the imports around a definition load under a global, as `import xml.dom` does."""
    aliases = [alias for node in _iter_imports(name, owner) for alias in node.names]
    return [alias.name for alias in aliases if "." in alias.name and not alias.asname]


def _iter_imports(name: str, owner: Definition) -> Iterator[ast.Import | ast.ImportFrom]:
    """Yield the imports around a definition that bind a name, without their other names."""
    for text in list_surrounding_texts(owner):
        with suppress(SyntaxError, ValueError):
            for node in ast.walk(ast.parse(text)):
                if isinstance(node, (ast.Import, ast.ImportFrom)):
                    node.names = [alias for alias in node.names if _get_bound_name(alias) == name]
                    if node.names:
                        yield node


def _get_bound_name(alias: ast.alias) -> str:
    return alias.asname or alias.name.partition(".")[0]


def list_assigned_attributes(value: Definition) -> list[str]:
    """Return the attributes of a class that its source may not restore: arrays, and those that other code has set."""
    if not isinstance(value, type):
        return []
    assigned = set()
    for text in list_surrounding_texts(value):
        with suppress(SyntaxError, ValueError):
            for node in ast.walk(ast.parse(text)):
                match node:
                    case ast.Attribute(ast.Name(value.__name__), attribute, ast.Store()):
                        assigned.add(attribute)
                    case ast.Subscript(ast.Attribute(ast.Name(value.__name__), attribute), _, ast.Store() | ast.Del()):
                        assigned.add(attribute)
                    case ast.Call(ast.Attribute(ast.Attribute(ast.Name(value.__name__), attribute), method)):
                        if method in _MUTATING_METHODS:
                            assigned.add(attribute)
    # Running the class's body again would draw other random numbers.
    assigned.update(name for name, member in vars(value).items() if hasattr(type(member), "__dlpack__"))
    methods = {function.__name__ for function in _iter_functions(value)}
    return [name for name in vars(value) if name in assigned - methods - {"__doc__", "__module__"}]


def find_source(value: Definition) -> DefinitionSource | None:
    """Return the source of a definition, from a file or a notebook's cell."""
    path = [part for part in value.__qualname__.split(".") if part != "<locals>"]
    for text, line in _iter_candidate_texts(value):
        with suppress(SyntaxError, ValueError):
            for nodes in _iter_definitions(ast.parse(text), ()):
                node = nodes[-1]
                first = min(item.lineno for item in (node, *getattr(node, "decorator_list", ())))
                last = node.end_lineno or first
                if list(map(_get_name, nodes)) == path and (line is None or first <= line <= last):
                    source = dedent("\n".join(text.split("\n")[first - 1 : last])).rstrip()
                    # A line of a string or comment may not be indented, and an alias may share its line.
                    if source.startswith((" ", "\t")) or isinstance(node, ast.TypeAlias):
                        source = ast.unparse(node)
                    functions = tuple(item for item in nodes[:-1] if isinstance(item, _FunctionNode))
                    return DefinitionSource(source, node, functions)
    return None


def _get_name(node: _DefinitionNode) -> str:
    return node.name.id if isinstance(node, ast.TypeAlias) else node.name


def _iter_candidate_texts(value: Definition) -> Iterator[tuple[str, int | None]]:
    """Yield the texts that may contain a definition, with one of its lines if that is known."""
    for function in _iter_functions(value):
        code = function.__code__
        yield "".join(linecache.getlines(code.co_filename, function.__globals__)), code.co_firstlineno
    if not isinstance(value, TypeAliasType):
        with suppress(OSError, TypeError):
            yield "".join(inspect.findsource(value)[0]), None
    # Nothing links a class without methods to its notebook cell.
    for cell in _iter_cells():
        yield cell, None


def iter_main_texts() -> Iterator[str]:
    """Yield the running script, or the cells that a notebook has run."""
    yield "".join(linecache.getlines(getattr(sys.modules["__main__"], "__file__", None) or ""))
    yield from _iter_cells()


def _iter_cells() -> Iterator[str]:
    if shell := getattr(builtins, "get_ipython", lambda: None)():
        for cell in reversed(getattr(sys.modules["__main__"], "In", [])):
            try:
                text = shell.transform_cell(cell)
            except Exception:  # the cell failed in the same way, so it defined nothing
                continue
            yield text


def list_surrounding_texts(value: Definition) -> list[str]:
    """Return the file that contains a definition, and all the cells that a notebook has run."""
    return list(dict.fromkeys(text for text, _ in _iter_candidate_texts(value)))


def _iter_definitions(parent: ast.AST, outer: tuple[_DefinitionNode, ...]) -> Iterator[tuple[_DefinitionNode, ...]]:
    """Yield each definition after those that contain it. The last in the text, which is the valid one, comes first."""
    for node in reversed(list(ast.iter_child_nodes(parent))):
        if isinstance(node, _DefinitionNode):
            yield (*outer, node)
            yield from _iter_definitions(node, (*outer, node))
        else:
            yield from _iter_definitions(node, outer)


def _iter_functions(value: Definition) -> Iterator[FunctionType]:
    """Yield a function without its decorators, or the functions that the body of a class defines."""
    if isinstance(value, TypeAliasType):
        if isinstance(value.evaluate_value, FunctionType):  # unless it was made by a call
            yield value.evaluate_value
        return
    if not isinstance(value, type):
        yield inspect.unwrap(value)
        return
    for member in vars(value).values():
        function = member.fget if isinstance(member, property) else getattr(member, "__func__", member)
        if isinstance(function, Definition) and function.__qualname__.startswith(f"{value.__qualname__}."):
            yield from _iter_functions(function)


def iter_enclosing_values(value: Definition, source: DefinitionSource) -> Iterator[tuple[str, Any]]:
    """Yield the names and values of the variables that a definition has kept, in closures, attributes and defaults."""
    for function in _iter_functions(value):
        if not function.__code__.co_filename.startswith("<string"):  # the methods that dataclasses generate
            for name, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True):
                with suppress(ValueError):  # the variable was never assigned
                    yield name, cell.cell_contents
    yield from iter_bound_values(value, source.node)


def iter_bound_values(value: Any, node: ast.stmt) -> Iterator[tuple[str, Any]]:
    """Yield the variables that were copied when a definition ran, as in `steps = steps` or `def f(steps=steps)`."""
    pairs: list[tuple[ast.expr | None, Any]] = []
    if isinstance(node, _FunctionNode) and isinstance(value, FunctionType):
        function = inspect.unwrap(value)
        pairs += zip(node.args.defaults, function.__defaults__ or (), strict=False)
        pairs += zip(filter(None, node.args.kw_defaults), (function.__kwdefaults__ or {}).values(), strict=False)
    elif isinstance(node, ast.ClassDef) and isinstance(value, type):
        members = vars(value)
        pairs += zip(node.bases, members.get("__orig_bases__", value.__bases__), strict=False)
        for statement in node.body:
            match statement:
                case ast.Assign([ast.Name(name)]) | ast.AnnAssign(ast.Name(name)) if name in members:
                    if not inspect.ismemberdescriptor(members[name]):  # a slot hides its default
                        pairs.append((statement.value, members[name]))
                case ast.ClassDef(name) | ast.FunctionDef(name) | ast.AsyncFunctionDef(name):
                    yield from iter_bound_values(members.get(name), statement)
    for expression, bound in pairs:
        if isinstance(expression, ast.Name):
            yield expression.id, bound
