"""The user's own code that a run uses: an algorithm, and functions that return a data set or a model.

A copy of each file is stored with the results. The files' folder is not part of a run, since projects are moved and
cloned.
"""

from __future__ import annotations

import ast
import sys
from collections.abc import Iterator
from dataclasses import replace
from importlib.machinery import PathFinder
from pathlib import Path

from testbed.paths import ALGORITHMS, IMPORTED_FROM
from testbed.spec.run import AlgorithmChoice, RunSpec
from testbed.spec.user_code import FILES, code_files, is_user_code

EVERYWHERE = ("testbed", ALGORITHMS.name) if ALGORITHMS.parent == IMPORTED_FROM else ("testbed",)
"""Packages that every machine has. If the project is installed as a package, `algorithms` belongs to the user."""

LARGEST = 1_000_000
"""bytes of a program's file that is kept with the results; larger ones are data."""


def own_files(run: RunSpec) -> dict[str, Path]:
    """The user's files, by the name of their copy in the results."""
    copies = {"algorithm.py": Path(run.algorithm.file)} if run.algorithm.file else {}
    copies |= {f"program-{file.name}": file for file in program_files(run.algorithm)}
    for kept, name in {"data.py": run.workload.data, "model.py": run.workload.model}.items():
        if is_user_code(name) and (files := code_files(name)) and files[0].suffix == ".py":
            copies[kept] = files[0]
    return copies


def program_files(choice: AlgorithmChoice) -> list[Path]:
    """The files that the commands of programs name, in their order; of a folder, all that is Python."""
    named = dict.fromkeys(Path(choice.folder, word) for program in choice.programs for word in program.words)
    files = [file for path in named for file in (sorted(path.rglob("*.py")) if path.is_dir() else [path])]
    return [file for file in files if file.is_file() and file.stat().st_size <= LARGEST]


def with_paths_of(run: RunSpec, like: RunSpec) -> RunSpec:
    """Return the run with the paths that another has for the same files."""
    choice, before = run.algorithm, like.algorithm
    if choice.file or choice.folder:
        moved = replace(choice, file=before.file or choice.file, folder=before.folder or choice.folder)
        run = replace(run, algorithm=moved)
    if run.container and like.container and run.container.image.startswith("/"):  # a file, and no name
        run = replace(run, container=replace(run.container, image=_moved(run.container.image, like.container.image)))
    load, other = run.workload, like.workload
    return replace(
        run, workload=replace(load, data=_moved(load.data, other.data), model=_moved(load.model, other.model))
    )


def _moved(name: str, other: str) -> str:
    """Return `other` if it names the same function in a file of the same name, else `name`."""
    return other if Path(name).name == Path(other).name else name


def code_of_function(name: str) -> dict[str, bytes]:
    """The source files of `file.py:function` or `module:function`, by their paths relative to the import root.

    These include what a file imports from its own folder, and the whole package of a module.
    """
    where = name.rpartition(":")[0]
    if where.endswith(FILES):
        return with_imports(Path(where))
    if not (files := code_files(name)):
        return {}
    own = files[0]
    root = own.parents[where.count(".") + (own.name == "__init__.py")]
    return {str(file.relative_to(root)): file.read_bytes() for file in files}


def with_imports(file: Path) -> dict[str, bytes]:
    """The file and all that it imports from its own folder, directly or not, by their paths relative to that folder."""
    sources: dict[str, bytes] = {}
    waiting = [file]
    while waiting:
        current = waiting.pop()
        name = str(current.relative_to(file.parent))
        if name not in sources:
            sources[name] = current.read_bytes()
            for module in imported_modules(sources[name]):
                first = module.partition(".")[0]
                if first not in EVERYWHERE and not is_library(first, file.parent):
                    beside = file.parent / f"{first}.py"
                    waiting += [beside] if beside.is_file() else sorted((file.parent / first).rglob("*.py"))
    return sources


def imported_modules(source: bytes) -> Iterator[str]:
    """Yield the modules that source code imports, by absolute name; `from a import b` may also mean `a.b`."""
    try:
        tree = ast.parse(source)
    except (SyntaxError, ValueError, RecursionError, MemoryError):
        return  # the error is reported when the code is run
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and node.module and not node.level:
            yield node.module
            yield from (f"{node.module}.{alias.name}" for alias in node.names)


def is_library(module: str, folder: Path) -> bool:
    """Whether Python finds a module outside the user's folder, which it searches last."""
    if module in sys.stdlib_module_names:
        return True
    search_path = [entry for entry in sys.path if Path(entry).resolve() != folder.resolve()]
    spec = PathFinder.find_spec(module, search_path)
    return spec is not None and spec.origin is not None
