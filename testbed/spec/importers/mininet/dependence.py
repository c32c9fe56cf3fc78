"""Where a script's source shapes links, and whether that may depend on the output or status of a command.

The stand-in's commands succeed without output, so a script may skip or alter shaping that it would apply in Mininet.
Code that did not run cannot be observed. This module therefore follows values through the source by their names,
regardless of the order of statements. Its findings only decide on warnings, and never change the network.
"""

import ast
import re
from collections.abc import Callable, Iterator, Mapping

from testbed.spec.importers.mininet.shell import mentions_network_change
from testbed.spec.importers.mininet.source import get_callee

_COMMAND = re.compile(
    r"(.*\.)?(cmd|cmdPrint|sendCmd|waitOutput|pexec|[pP]open|quietRun|errRun|errFail|tc|dpctl|vsctl|ifconfig"
    r"|check_output|check_call|getoutput|getstatusoutput)|(os\.)?system|((subprocess|sp)\.)?(run|call)"
    r"|.*\.(iperf|ping(All|Pair)?(Full)?)"
)
"""Functions that return the output or status of a command."""
_LINK_CALLS = ("addLink", "delLink", "delLinkBetween", "configLinkStatus", "TCLink", "staticArp")
_LINK_OPTIONS = ("bw", "delay", "jitter", "loss", "max_queue_size")
_MUTATORS = ("append", "extend", "add", "update", "insert")
_LOOPS = (ast.For, ast.While)
_COMPREHENSIONS = (ast.ListComp, ast.SetComp, ast.DictComp, ast.GeneratorExp)

_Variable = tuple[ast.AST | None, str]
"""The function that owns a variable, and its name. Globals, attributes and the results of functions have no owner."""


class ShapingCode:
    """The calls that shape links in the modules of a script, which are given by file name."""

    def __init__(self, modules: Mapping[str, ast.Module]) -> None:
        self._files = {node: file for file, module in modules.items() for node in ast.walk(module)}
        self._parents = {child: node for node in self._files for child in ast.iter_child_nodes(node)}
        self._functions = {node.name for node in self._files if isinstance(node, ast.FunctionDef)}
        self._locals = self._find_locals()
        self._flows = [flow for node in self._files for flow in self._iter_flows(node)]
        self._texts = self._follow(_is_shaping_text)
        """Expressions that may contain the text of a command that shapes."""
        self._results = self._follow(self._is_command)
        """Expressions that may depend on a command's output or status."""
        self._shaping_functions: set[str] = set()
        self._shaping: set[ast.AST] = set()
        """The calls that shape, and all code that encloses them."""
        self._calls: list[ast.Call] = []
        self._find_shaping()

    def find_dependent_lines(self) -> list[tuple[str, int]]:
        """Return the files and lines at which the result of a command may decide on shaping."""
        nodes: list[ast.expr | ast.stmt] = []
        for call in self._calls:
            if self._results.intersection(_list_arguments(call)):
                nodes.append(call)
        for node in self._files:
            if isinstance(node, ast.expr | ast.stmt) and self._shaping.intersection(self._list_dependent_code(node)):
                nodes.append(node)
        return sorted({(self._files[node], node.lineno) for node in nodes})

    def may_shape(self, function: str) -> bool:
        """Return whether a function shapes links or is unknown."""
        return function in self._shaping_functions or function not in self._functions

    def shapes_after(self, file: str, line: int) -> bool:
        """Return whether the function or module that has reached a line may still shape a link."""
        for node in self._files:
            if not isinstance(node, ast.expr | ast.stmt) or (self._files[node], node.lineno) != (file, line):
                continue
            following = self._list_following(node, (ast.FunctionDef,))
            for ancestor in self._iter_ancestors(node):
                conditions = _list_conditions(ancestor)
                if node in conditions:
                    following += [child for child in ast.iter_child_nodes(ancestor) if child not in conditions]
            if isinstance(node, ast.Call) and get_callee(node) not in self._shaping_functions:
                following.append(node)  # its arguments may have failed
            if self._shaping.intersection(following):
                return True
        return False

    def shapes_outside(self, executed: set[tuple[str, int | None]]) -> bool:
        """Return whether any code shapes links, apart from Topo classes and the `executed` files and lines."""
        for call in self._calls:
            if get_callee(call) in self._shaping_functions or (self._files[call], call.lineno) in executed:
                continue
            if ast.unparse(call.func) != "self.addLink" and get_callee(call) != "staticArp":
                return True
        return False

    def _iter_ancestors(self, node: ast.AST) -> Iterator[ast.AST]:
        """Yield a node and then all that enclose it."""
        yield node
        while node in self._parents:
            node = self._parents[node]
            yield node

    def _find_function(self, node: ast.AST) -> ast.FunctionDef | None:
        return next((other for other in self._iter_ancestors(node) if isinstance(other, ast.FunctionDef)), None)

    def _find_locals(self) -> set[_Variable]:
        assigned: set[_Variable] = set()
        shared: set[_Variable] = set()
        for node in self._files:
            if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store):
                assigned.add((self._find_function(node), node.id))
            elif isinstance(node, ast.arg):
                assigned.add((self._find_function(node), node.arg))
            elif isinstance(node, ast.Global | ast.Nonlocal):
                shared.update((self._find_function(node), name) for name in node.names)
        return assigned - shared

    def _identify(self, node: ast.AST) -> _Variable | None:
        """Return the variable to which an expression refers, if any."""
        if isinstance(node, ast.Subscript | ast.Starred):
            return self._identify(node.value)
        if isinstance(node, ast.Attribute):
            return None, node.attr
        if not isinstance(node, ast.Name):
            return None
        for owner in self._iter_ancestors(node):
            if (owner, node.id) in self._locals:
                return owner, node.id
        return None, node.id

    def _iter_flows(self, node: ast.AST) -> Iterator[tuple[ast.AST, _Variable]]:
        """Yield the expressions that determine a variable at this node, each with that variable."""
        targets, value = _split_assignment(node)
        variables: list[_Variable | None] = []
        for target in targets:
            variables += map(self._identify, getattr(target, "elts", [target]))
        if isinstance(node, ast.Return) and node.value and (function := self._find_function(node)):
            variables.append((None, function.name))
            value = node.value
        if value is None:
            return
        sources = [value]
        for ancestor in self._iter_ancestors(node):
            sources += _list_conditions(ancestor)
        for variable in filter(None, variables):
            for source in sources:
                yield source, variable

    def _follow(self, is_origin: Callable[[ast.AST], bool]) -> set[ast.AST]:
        """Return the nodes that contain an origin, or a variable whose value derives from one."""
        uses: dict[_Variable | None, list[ast.AST]] = {}
        for node in self._files:
            uses.setdefault(self._identify(node), []).append(node)
        reached: set[ast.AST] = set()
        pending = list(filter(is_origin, self._files))
        while pending:
            for node in pending:
                reached.update(self._iter_ancestors(node))
            pending = []
            for source, variable in self._flows:
                if source in reached:
                    pending += uses.pop(variable, [])
        return reached

    def _is_command(self, node: ast.AST) -> bool:
        if not isinstance(node, ast.Call):
            return False
        name = ast.unparse(node.func)
        return name not in self._functions and bool(_COMMAND.fullmatch(name))

    def _find_shaping(self) -> None:
        """Find the calls that shape, then the calls of the functions that contain those, and so on."""
        calls = [node for node in self._files if isinstance(node, ast.Call)]
        while found := list(filter(self._is_shaping_call, calls)):
            self._calls += found
            calls = list(set(calls).difference(found))
            for call in found:
                self._shaping.update(self._iter_ancestors(call))
            for node in self._shaping:
                if isinstance(node, ast.FunctionDef | ast.ClassDef):
                    self._shaping_functions.add(node.name)

    def _is_shaping_call(self, call: ast.Call) -> bool:
        callee = get_callee(call)
        has_text = bool(self._texts.intersection(_list_arguments(call)))
        if self._is_command(call):
            return has_text
        if callee == "config" and not ast.unparse(call.func).startswith("super("):
            return any(keyword.arg in (None, *_LINK_OPTIONS) for keyword in call.keywords)
        if callee in _LINK_CALLS or callee in self._shaping_functions:
            return True
        return has_text and callee in self._functions

    def _list_dependent_code(self, node: ast.AST) -> list[ast.AST]:
        """Return the code that a branch or loop runs or skips, if the result of a command decides."""
        conditions = _list_conditions(node)
        if not self._results.intersection(conditions):
            return []
        code = [child for child in ast.iter_child_nodes(node) if child not in conditions]
        if isinstance(node, ast.Try):
            code = [child for child in code if child not in node.finalbody]
        if self._shaping.intersection(conditions):  # a check of tc's own success; its failures have other warnings
            return code
        for statement in [inner for child in code for inner in ast.walk(child)]:
            if isinstance(statement, ast.Break | ast.Continue):
                code += self._list_following(statement, _LOOPS)
            elif isinstance(statement, ast.Return) or get_callee(statement) in ("exit", "quit"):
                code += self._list_following(statement, (ast.FunctionDef,))
        return code

    def _list_following(self, node: ast.AST, limits: tuple[type, ...]) -> list[ast.AST]:
        """Return the statements that can run after a node, within the nearest enclosing one of the types `limits`."""
        following: list[ast.AST] = []
        for current in self._iter_ancestors(node):
            if isinstance(current, _LOOPS):
                following += current.body
            if isinstance(current, (ast.Module, *limits)):
                break
            for _, block in ast.iter_fields(self._parents[current]):
                if isinstance(block, list) and current in block:
                    following += block[block.index(current) + 1 :]
        return [statement for statement in following if not isinstance(statement, ast.FunctionDef | ast.ClassDef)]


def _is_shaping_text(node: ast.AST) -> bool:
    """Return whether a string, or a list of words or arguments, is part of a command that shapes."""
    if isinstance(node, ast.Constant):
        return node.value == "netem" or mentions_network_change(str(node.value))
    return isinstance(node, ast.JoinedStr | ast.List | ast.Tuple) and mentions_network_change(ast.unparse(node))


def _list_arguments(call: ast.Call) -> list[ast.AST]:
    return [*call.args, *call.keywords]


def _split_assignment(node: ast.AST) -> tuple[list[ast.expr], ast.AST | None]:
    """Return the targets and the value of any kind of assignment. Other nodes have neither."""
    if isinstance(node, ast.Assign):
        return node.targets, node.value
    if isinstance(node, ast.AugAssign | ast.AnnAssign | ast.NamedExpr):
        return [node.target], node.value
    if isinstance(node, ast.For | ast.comprehension):
        return [node.target], node.iter
    if isinstance(node, ast.withitem) and node.optional_vars:
        return [node.optional_vars], node.context_expr
    if isinstance(node, ast.Call) and isinstance(node.func, ast.Attribute) and node.func.attr in _MUTATORS:
        return [node.func.value], node
    return [], None


def _list_conditions(node: ast.AST) -> list[ast.AST]:
    """Return the children of a node that decide whether its other children run."""
    if isinstance(node, ast.If | ast.While | ast.IfExp):
        return [node.test]
    if isinstance(node, ast.For):
        return [node.iter]
    if isinstance(node, ast.Match):
        return [node.subject]
    if isinstance(node, ast.BoolOp):
        return [*node.values[:-1]]
    if isinstance(node, _COMPREHENSIONS):
        return [*node.generators]
    if isinstance(node, ast.Try) and node.handlers:
        return list(filter(_raises_on_failure, node.body))
    return []


def _raises_on_failure(statement: ast.AST) -> bool:
    """Return whether a statement raises an exception if a command fails, or if its output is empty."""
    for node in ast.walk(statement):
        if get_callee(node) in ("check_call", "check_output", "errFail", "float", "int", "group", "loads"):
            return True
        if isinstance(node, ast.keyword) and node.arg == "check":
            return True
    return False
