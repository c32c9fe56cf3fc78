"""Detection of the variables of a script or notebook that were taken from the environment."""

import ast
import builtins
import os
import re
import warnings
from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import Any

from testbed.usercode.credentials import MIN_MASKED_LENGTH, is_credential
from testbed.usercode.hidden_globals import EXPRESSION_NAMES, iter_texts
from testbed.usercode.inputs.variables import is_machine_variable

_READERS = frozenset(("environ", "environb", "getenv", "getenvb", "expandvars", "dotenv_values", "getpass", "userdata"))
"""Names through which code reads the environment, a password prompt or Colab's secrets."""
_READ = re.compile(r"(os\.)?(environ|environ\.get|getenv)")
_CONVERSIONS = ("int", "str", "os.path.join")


class GlobalOrigins:
    """Finds the origin of variables from their values, and from the assignments in a script or in notebook cells."""

    def __init__(self, texts: Iterable[str]) -> None:
        self._nodes: list[ast.AST] = []
        for text in texts:
            with suppress(SyntaxError, ValueError), warnings.catch_warnings(action="ignore"):
                self._nodes += ast.walk(ast.parse(text))
        self._literals = {node.value for node in self._nodes if isinstance(node, ast.Constant)}
        self._derived = self._find_derived_names()

    def is_from_environment(self, name: str, value: Any) -> bool:
        """Return whether a variable's value is, contains or was computed from a part of the environment."""
        if value is None or isinstance(value, bool):
            return False
        texts = set(iter_texts(value)) - self._literals
        joined = "\0".join(texts)
        contained = [variable for variable in self._iter_distinctive_variables() if os.environ[variable] in joined]
        if contained:
            return True
        return name in self._derived or any(is_credential(name, text) for text in texts)

    def find_expression(self, name: str, value: Any) -> str:
        """Return an expression that reads a variable from the environment alone, or an empty string."""
        for node in self._nodes:
            match node:
                case ast.Assign([ast.Name(target)], expression) if target == name and _is_self_contained(expression):
                    return ast.unparse(expression)
        for variable in sorted(os.environ):
            if variable in self._literals and os.environ[variable] == value:
                return f"os.environ[{variable!r}]"
        return ""

    def find_machine_formula(self, name: str) -> str:
        """Return the assignments that compute a variable from constants and the machine's or the job's variables alone.

        Return an empty string if it may depend on anything else.
        """
        statements: dict[str, None] = {}

        def is_formula(node: ast.AST | None) -> bool:
            match node:
                case ast.Subscript(reader, ast.Constant(str(variable))) if _READ.fullmatch(ast.unparse(reader)):
                    return is_machine_variable(variable)
                case ast.Call(reader, [ast.Constant(str(variable)), *rest], []) if _READ.fullmatch(ast.unparse(reader)):
                    return is_machine_variable(variable) and all(map(is_formula, rest))
                case ast.Call(function, parts, []) if ast.unparse(function) in _CONVERSIONS:
                    return all(map(is_formula, parts))
                case ast.JoinedStr(parts) | ast.BoolOp(_, parts):
                    return all(map(is_formula, parts))
                case ast.BinOp(first, _, second) | ast.FormattedValue(first, _, second):
                    return is_formula(first) and is_formula(second)
                case ast.Name(other):
                    assignment = self._find_only_assignment(other)
                    if assignment is None:
                        return False
                    if ast.unparse(assignment) in statements:
                        return True
                    statements[ast.unparse(assignment)] = None
                    return is_formula(assignment.value)
            return node is None or isinstance(node, ast.Constant)

        return "\n".join(statements) if is_formula(ast.Name(name)) else ""

    def _find_only_assignment(self, name: str) -> ast.Assign | None:
        """Return the statement that binds a name, unless another one does too, as an edited cell of a notebook may."""
        assignments = []
        num_bindings = 0
        for node in self._nodes:
            match node:
                case ast.Assign([ast.Name(target)]) if target == name:
                    assignments.append(node)
                case ast.Name(target, ast.Store()) | ast.arg(target) | ast.alias(target, None) | ast.alias(_, target):
                    num_bindings += target == name
        is_unique = num_bindings == len(assignments) and len(set(map(ast.dump, assignments))) == 1
        return assignments[0] if is_unique else None

    def _iter_distinctive_variables(self) -> Iterator[str]:
        """Yield the variables whose values a text is unlikely to contain by chance, as it may a word or a path."""
        for name, value in os.environ.items():
            if len(value) < MIN_MASKED_LENGTH:
                continue
            is_common = value.startswith("/") or value.isalpha()
            if not is_common or name in self._literals or is_credential(name, value):
                yield name

    def _find_derived_names(self) -> set[str]:
        """Return the names that depend on the environment, regardless of their scopes and of the order of the code."""
        flows = list(self._iter_flows())
        derived = set(_READERS)
        while True:
            count = len(derived)
            for targets, sources in flows:
                if sources & derived:
                    derived |= targets
            if len(derived) == count:
                return derived

    def _iter_flows(self) -> Iterator[tuple[set[str], set[str]]]:
        """Yield the names that each statement sets, and the names that it computes them from."""
        for node in self._nodes:
            match node:
                case ast.Assign(targets, value):
                    for target in targets:
                        yield _list_targets(target), _list_sources(value)
                case ast.AnnAssign() | ast.AugAssign() | ast.NamedExpr() if node.value is not None:
                    yield _list_targets(node.target), _list_sources(node.value)
                case ast.For():
                    yield _list_targets(node.target), _list_sources(node.iter)
                case ast.alias(name, str(alias)):
                    yield {alias}, {name}
                case ast.FunctionDef():
                    for statement in ast.walk(node):
                        if isinstance(statement, ast.Return):
                            yield {node.name}, _list_sources(statement)


def _list_targets(node: ast.expr) -> set[str]:
    """Return the variables that an assignment changes, such as `config` for `config["key"]`."""
    match node:
        case ast.Name(name) if name != "os":  # setting os.environ does not affect os.path
            return {name}
        case ast.Subscript(value) | ast.Attribute(value) | ast.Starred(value):
            return _list_targets(value)
        case ast.Tuple(items) | ast.List(items):
            return {name for item in items for name in _list_targets(item)}
    return set()


def _list_names(node: ast.AST) -> set[str]:
    return {item.id for item in ast.walk(node) if isinstance(item, ast.Name)}


def _list_sources(node: ast.AST) -> set[str]:
    attributes = {item.attr for item in ast.walk(node) if isinstance(item, ast.Attribute)}
    return _list_names(node) | (attributes & _READERS)


def _is_self_contained(expression: ast.expr) -> bool:
    """Return whether an expression reads the environment, and needs nothing else but built-in types."""
    if _READERS.isdisjoint(_list_sources(expression)):
        return False
    others = _list_names(expression) - EXPRESSION_NAMES.keys()
    return all(isinstance(getattr(builtins, name, None), type) for name in others)
