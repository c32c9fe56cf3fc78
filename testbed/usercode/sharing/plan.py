"""The choice of the globals that an exported file shares with the others; see `classes.py`."""

import ast
import hashlib
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from functools import cache
from typing import Any

from testbed.api import Algorithm
from testbed.usercode.sharing.classes import SharedKind


@dataclass
class ExportedGlobal:
    """A global of an exported file."""

    value: Any
    statements: list[str] = field(default_factory=list)
    uses: set[str] = field(default_factory=set)
    """The names that its statements or its pickle need."""
    rebinds: set[str] = field(default_factory=set)
    """The names in its `global` statements."""
    is_pickled: bool = False
    has_arrays: bool = False
    has_weights: bool = False

    def add_statement(self, statement: ast.stmt, uses: Iterable[str]) -> None:
        """Add a statement that binds the global or sets one of its attributes."""
        self.statements.append(ast.unparse(statement))
        self.uses.update(uses)
        self.rebinds.update(name for node in ast.walk(statement) if isinstance(node, ast.Global) for name in node.names)


def list_targets(statement: ast.stmt) -> list[str]:
    """Return the globals that a statement of an exported file defines."""
    match statement:
        case ast.ClassDef(name) | ast.FunctionDef(name) | ast.AsyncFunctionDef(name) | ast.TypeAlias(ast.Name(name)):
            return [name]
        case ast.Assign([ast.Name(name) | ast.Attribute(ast.Name(name))]):
            return [name]
        case ast.Import(aliases) | ast.ImportFrom(names=aliases):
            return [alias.asname or alias.name.partition(".")[0] for alias in aliases]
    return []


def plan_sharing(
    members: Mapping[str, ExportedGlobal], hash_object: Callable[[Any], str]
) -> dict[str, tuple[SharedKind, str]]:
    """Return the kind and key of each class, and of each mutable variable that a class uses.

    A key covers all that the global depends on, so it is equal in two files only if either definition can serve both.
    """

    @cache
    def describe(name: str) -> str:
        member = members[name]
        return repr((sorted(set(member.statements)), hash_object(member.value) if member.is_pickled else ""))

    def compute_key(name: str) -> str:
        parts = [name, *map(describe, sorted(_find_dependencies(name, members)))]
        return hashlib.sha256(repr(parts).encode()).hexdigest()[:16]

    rebound = {name for member in members.values() for name in member.rebinds}
    kinds = {}
    for name, member in members.items():
        is_defined_here = any(text.startswith(("class ", "@")) for text in member.statements)
        if not (is_defined_here and isinstance(member.value, type)) or issubclass(member.value, Algorithm):
            continue
        inside = _find_dependencies(name, members)
        outside = {used for key, other in members.items() if key not in inside for used in other.uses | other.rebinds}
        if rebound & outside & {used for key in inside for used in members[key].uses}:
            kinds[name] = SharedKind.PINNED_CLASS
            continue
        has_weights = any(members[key].has_weights for key in inside)
        kinds[name] = SharedKind.WEIGHTED_CLASS if has_weights else SharedKind.CLASS
        for key in inside - rebound:
            if members[key].is_pickled or type(members[key].value) in (list, dict):
                kinds[key] = SharedKind.ARRAY if members[key].has_arrays else SharedKind.VARIABLE
    return {name: (kinds[name], compute_key(name)) for name in sorted(kinds)}


def _find_dependencies(name: str, members: Mapping[str, ExportedGlobal]) -> set[str]:
    """Return a global's name, and the names of all that it uses, also indirectly."""
    reached = {name}
    pending = [name]
    while pending:
        new = (members[pending.pop()].uses & members.keys()) - reached
        reached |= new
        pending += new
    return reached
