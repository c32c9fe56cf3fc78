"""What the source of a Mininet script shows about code that is not run."""

import ast
from collections.abc import Iterator
from typing import Any


class Scope(dict[str, Any]):
    """Local variables of code that is not run. Only those that are assigned once and never modified have a value."""

    def __init__(self, scope: ast.AST, names: dict[str, Any]) -> None:
        self.nodes, self.names = list(walk_scope(scope)), names
        for node in self.nodes:
            if isinstance(node, ast.ImportFrom) and (node.module or "").startswith(("mininet", "functools")):
                exec(ast.unparse(node), names, self)

    def __missing__(self, name: str) -> Any:
        if any(isinstance(node, ast.arg) and node.arg == name for node in self.nodes):
            raise NameError(name)
        stores = [n for n in self.nodes if isinstance(n, ast.Name) and n.id == name and isinstance(n.ctx, ast.Store)]
        if not stores:
            raise KeyError(name)  # a global
        values = [n.value for n in self.nodes if isinstance(n, ast.Assign) and stores[0] in n.targets]
        owners = {ast.unparse(n.value) for n in self.nodes if isinstance(n, ast.Attribute | ast.Subscript)}
        if len(stores) > 1 or not values or name in owners:
            raise NameError(name)
        return self.evaluate(values[0])

    def evaluate(self, expression: ast.expr) -> Any:
        """Return the value of an expression."""
        return eval(ast.unparse(expression), self.names, self)


class ConstantScope(Scope):
    """Scope that calls nothing, and rejects globals that the main block or a function may change."""

    def __init__(self, scope: ast.AST, names: dict[str, Any], module: ast.Module) -> None:
        super().__init__(scope, names)
        self.module = module
        self.is_global = scope is module

    def __missing__(self, name: str) -> Any:
        if any(isinstance(node, ast.Global) and name in node.names for node in ast.walk(self.module)):
            raise NameError(name)
        try:
            return super().__missing__(name)
        except KeyError:
            if self.is_global:
                raise
            return ConstantScope(self.module, self.names, self.module)[name]

    def evaluate(self, expression: ast.expr) -> Any:
        """Return the value of a constant expression, or raise NameError."""
        if any(isinstance(node, ast.Call | ast.Attribute) for node in ast.walk(expression)):
            raise NameError(ast.unparse(expression))
        return super().evaluate(expression)

    def evaluate_arguments(self, call: ast.Call) -> tuple[list[Any], dict[str, Any]]:
        """Return the positional and keyword arguments of a call."""
        kwargs: dict[str, Any] = {}
        for item in call.keywords:
            value = self.evaluate(item.value)
            kwargs.update({item.arg: value} if item.arg else value)
        return list(map(self.evaluate, call.args)), kwargs


def list_calls(module: ast.Module, callee: str) -> list[tuple[ast.AST, ast.Call]]:
    """Return every call of a name, with the module or function that contains it."""
    scopes = [node for node in ast.walk(module) if isinstance(node, ast.Module | ast.FunctionDef)]
    calls = [(scope, node) for scope in scopes for node in walk_scope(scope) if isinstance(node, ast.Call)]
    return [(scope, call) for scope, call in calls if get_callee(call) == callee]


def sets_static_arp(module: ast.Module) -> bool:
    """Return whether the code calls `staticArp`, or passes `autoStaticArp=True`."""
    for node in ast.walk(module):
        if isinstance(node, ast.keyword) and ast.unparse(node) == "autoStaticArp=True":
            return True
    return bool(list_calls(module, "staticArp"))


def is_in_loop(module: ast.Module, line: int) -> bool:
    """Return whether a line is in the body of a loop."""
    loops = (node for node in ast.walk(module) if isinstance(node, ast.For | ast.While))
    return any(loop.body[0].lineno <= line <= (loop.end_lineno or 0) for loop in loops)


def walk_scope(scope: ast.AST) -> Iterator[ast.AST]:
    """Yield the nodes of a module or function, except those in the functions that it defines."""
    for child in ast.iter_child_nodes(scope):
        if not isinstance(child, ast.FunctionDef):
            yield child
            yield from walk_scope(child)


def get_callee(node: ast.AST) -> str:
    """Return the last component of the name that a call refers to; empty for other nodes."""
    return ast.unparse(node.func).rpartition(".")[2] if isinstance(node, ast.Call) else ""
