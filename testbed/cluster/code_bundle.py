"""Bundling of a run's user code for remote machines.

Each bundle is unpacked into a stable directory, so derived caches (dataset arrays, model sizes) are reused until the
code changes.
"""

from __future__ import annotations

import hashlib
import os
import platform
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TypeAlias

from testbed.atomic_write import write_atomically
from testbed.paths import get_cache_dir
from testbed.record.provenance.user_code import read_function_sources, read_with_imports
from testbed.spec.run import RunSpec
from testbed.spec.user_code import USER_FILE_SUFFIXES, is_user_code

Files: TypeAlias = Mapping[str, bytes]
"""File contents by path relative to the import root."""


@dataclass(frozen=True)
class CodeBundle:
    """A source file referenced by a run, and the sibling modules that it imports."""

    name: str
    """Reference in the run spec: a path, `path:function` or `module:function`."""
    path: str
    """Path component of `name`; empty for a module."""
    files: Files
    dirname: str
    """Directory name on remote machines, unique per client host and reference."""


def pack(run: RunSpec) -> list[CodeBundle]:
    """Bundle all user code that a run needs."""
    workload, algorithm = run.workload, run.algorithm.file
    names = {algorithm: algorithm} if algorithm else {}
    for name in (workload.data, *workload.functions.values()):
        if is_user_code(name):
            location = name.rpartition(":")[0]
            names[name] = location if location.endswith(USER_FILE_SUFFIXES) else ""
    bundles = [
        CodeBundle(name, path, read_with_imports(Path(path)) if path else read_function_sources(name), _hash_name(name))
        for name, path in names.items()
    ]
    if path := workload.checkpoint:
        bundles.append(CodeBundle(path, path, {Path(path).name: Path(path).read_bytes()}, _hash_name(path)))
    return bundles


def unpack(run: RunSpec, bundles: Sequence[CodeBundle]) -> RunSpec:
    """Write the bundles to the local cache and return `run` with its paths pointing to them."""
    local = {bundle.name: _extract(bundle) for bundle in bundles}
    algorithm = replace(run.algorithm, file=local.get(run.algorithm.file, ""))
    return replace(run, workload=run.workload.map_paths(lambda name: local.get(name, name)), algorithm=algorithm)


def _hash_name(name: str) -> str:
    return hashlib.sha256(f"{platform.node()}:{name}".encode()).hexdigest()[:16]


def _extract(bundle: CodeBundle) -> str:
    """Write a bundle's files and return its local reference."""
    root = get_cache_dir() / "bundles" / bundle.dirname
    for name, content in bundle.files.items():
        file = root / name
        if not file.exists() or file.read_bytes() != content:
            write_atomically(file, content)
    if bundle.path:
        return str(root / Path(bundle.path).name) + bundle.name.removeprefix(bundle.path)
    sys.path.append(str(root))  # PYTHONPATH covers child processes
    os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, (os.environ.get("PYTHONPATH"), str(root))))
    return bundle.name
