"""Static scan of source files, which finds imports that did not run yet and files that native code reads."""

import ast
import warnings
from collections.abc import Iterator
from dataclasses import dataclass
from functools import lru_cache

_DYNAMIC_IMPORTS = (b"import_module", b"__import__")
_MAX_PATH_LENGTH = 4096


@dataclass(frozen=True)
class SourceScan:
    """The names that a source file mentions."""

    imports: tuple[str, ...] = ()
    """Module names, with leading dots if relative. `from a import b` gives both `a` and `a.b`."""
    literals: tuple[str, ...] = ()
    """String literals that may be paths."""


@lru_cache(maxsize=4096)  # a search checks the same sources for each of its trials
def scan_source(source: bytes, is_script: bool = False) -> SourceScan:
    """Scan Python source. Unless it `is_script`, the block under `if __name__ == "__main__"` is skipped."""
    try:
        with warnings.catch_warnings(action="ignore"):
            tree = ast.parse(source)
    except SyntaxError, ValueError, RecursionError, MemoryError:
        return SourceScan()  # the error is reported when the code runs
    imports: list[str] = []
    literals: list[str] = []
    for node in _walk(tree, is_script):
        match node:
            case ast.Import():
                imports += [alias.name for alias in node.names]
            case ast.ImportFrom():
                module = "." * node.level + (node.module or "")
                prefix = f"{module}." if node.module else module
                imports += [module, *(prefix + alias.name for alias in node.names)]
            case ast.Constant(value=str(text)) if len(text) < _MAX_PATH_LENGTH and text.isprintable():
                literals.append(text)
    if any(name in source for name in _DYNAMIC_IMPORTS):
        # A trailing dot is the start of a computed name, as in f"rules.{name}", so any submodule may follow.
        candidates = [text for text in literals if text.replace(".", "").isidentifier()]
        imports += [f"{text}**" if text.endswith(".") else text for text in candidates]
    return SourceScan(tuple(dict.fromkeys(imports)), tuple(dict.fromkeys(literals)))


def _walk(tree: ast.AST, is_script: bool) -> Iterator[ast.AST]:
    """Yield the nodes that can run, in source order."""
    pending = [tree]
    while pending:
        node = pending.pop()
        yield node
        if isinstance(node, ast.If) and not is_script and _is_false_on_import(node.test):
            pending += reversed(node.orelse)
        else:
            pending += reversed(list(ast.iter_child_nodes(node)))


def _is_false_on_import(test: ast.expr) -> bool:
    match test:
        case ast.Compare(left=ast.Name("__name__"), ops=[ast.Eq()], comparators=[ast.Constant("__main__")]):
            return True
        case ast.Name("TYPE_CHECKING") | ast.Attribute(attr="TYPE_CHECKING"):
            return True
    return False
