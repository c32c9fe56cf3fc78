"""Discovery of the user code that a run depends on: custom algorithms, datasets, models and programs.

A copy of each file is stored with the results. Paths are ignored when comparing runs, so projects can be moved.
"""

from __future__ import annotations

import ast
import sys
from collections.abc import Iterator
from dataclasses import replace
from functools import lru_cache
from importlib.machinery import PathFinder
from pathlib import Path

from testbed.paths import ALGORITHMS, IMPORT_ROOT
from testbed.spec.run import AlgorithmConfig, RunSpec
from testbed.spec.user_code import USER_FILE_SUFFIXES, find_source_files, is_user_code

BUILT_IN_PACKAGES = ("testbed", ALGORITHMS.name) if ALGORITHMS.parent == IMPORT_ROOT else ("testbed",)
"""Packages installed on every machine. Outside a source checkout, `algorithms` is user code."""

MAX_SOURCE_BYTES = 1_000_000
"""Maximum size of a program file that is copied to the results. Larger files are treated as data."""


def find_user_files(run: RunSpec) -> dict[str, Path]:
    """Return a run's user files, keyed by the name of their copy in the run directory."""
    copies = {"algorithm.py": Path(run.algorithm.file)} if run.algorithm.file else {}
    copies |= {f"program-{file.name}": file for file in find_program_files(run.algorithm)}
    for role, name in {"data": run.workload.data, **run.workload.functions}.items():
        if is_user_code(name) and (files := find_source_files(name)) and files[0].suffix == ".py":
            copies[f"{role}.py"] = files[0]
    return copies


def find_function_files(run: RunSpec) -> list[Path]:
    """Return the existing files that define a run's model, loss and metrics."""
    files = dict.fromkeys(Path(name.rpartition(":")[0]) for name in run.workload.functions.values())
    return [file for file in files if file.suffix == ".py" and file.is_file()]


def find_program_files(config: AlgorithmConfig) -> list[Path]:
    """Return the files referenced by program commands, in order. Directories expand to their Python files."""
    paths = dict.fromkeys(Path(config.folder, arg) for program in config.programs for arg in program.argv)
    files = [file for path in paths for file in (sorted(path.rglob("*.py")) if path.is_dir() else [path])]
    return [file for file in files if file.is_file() and file.stat().st_size <= MAX_SOURCE_BYTES]


def align_paths(run: RunSpec, reference: RunSpec) -> RunSpec:
    """Return `run` with its user file paths replaced by the corresponding paths of `reference`."""
    config, original = run.algorithm, reference.algorithm
    if config.file or config.folder:
        moved = replace(config, file=original.file or config.file, folder=original.folder or config.folder)
        run = replace(run, algorithm=moved)
    if run.container and reference.container and run.container.image.startswith("/"):  # a path rather than a tag
        image = _relocate(run.container.image, reference.container.image)
        run = replace(run, container=replace(run.container, image=image))
    workload, other = run.workload, reference.workload
    names, originals = (
        {"data": item.data, "checkpoint": item.checkpoint, **item.functions} for item in (workload, other)
    )
    paths = {name: _relocate(name, originals.get(role, name)) for role, name in names.items()}
    return replace(run, workload=workload.map_paths(lambda name: paths.get(name, name)))


def _relocate(name: str, other: str) -> str:
    """Return `other` if it names the same function in a file of the same name, else `name`."""
    return other if Path(name).name == Path(other).name else name


def read_function_sources(name: str) -> dict[str, bytes]:
    """Read the sources of `file.py:function` or `module:function`, keyed by path relative to the import root.

    A file includes the sibling modules that it imports; a module includes its entire package.
    """
    location = name.rpartition(":")[0]
    if location.endswith(USER_FILE_SUFFIXES):
        return read_with_imports(Path(location))
    if not (files := find_source_files(name)):
        return {}
    root = files[0].parents[location.count(".") + (files[0].name == "__init__.py")]
    return {str(file.relative_to(root)): file.read_bytes() for file in files}


def read_with_imports(file: Path) -> dict[str, bytes]:
    """Read a file and the sibling modules that it imports transitively, keyed by path relative to its directory."""
    sources: dict[str, bytes] = {}
    pending = [file]
    while pending:
        current = pending.pop()
        name = str(current.relative_to(file.parent))
        if name not in sources:
            sources[name] = current.read_bytes()
            for module in find_imports(sources[name]):
                package = module.partition(".")[0]
                if package not in BUILT_IN_PACKAGES and not is_library(package, file.parent):
                    sibling = file.parent / f"{package}.py"
                    pending += [sibling] if sibling.is_file() else sorted((file.parent / package).rglob("*.py"))
    return sources


@lru_cache(maxsize=256)  # a search checks the same sources for each of its trials
def find_imports(source: bytes) -> tuple[str, ...]:
    """Return the modules that source code imports, by absolute name; `from a import b` may also mean `a.b`."""
    return tuple(_iter_imports(source))


def _iter_imports(source: bytes) -> Iterator[str]:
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


def is_library(module: str, user_dir: Path) -> bool:
    """Return whether a module resolves outside the user's directory, which is last on the search path."""
    if module in sys.stdlib_module_names:
        return True
    search_path = [entry for entry in sys.path if Path(entry).resolve() != user_dir.resolve()]
    spec = PathFinder.find_spec(module, search_path)
    return spec is not None and spec.origin is not None
