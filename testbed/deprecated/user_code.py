"""The functions that found a run's files before `testbed.usercode.manifest`."""

from __future__ import annotations

import sys
from collections.abc import Mapping
from importlib.machinery import PathFinder
from pathlib import Path
from typing import Any

from testbed.paths import ALGORITHMS, IMPORT_ROOT
from testbed.record.provenance.stored_files import StoredFiles
from testbed.record.provenance.user_code import assign_keys, hash_files, list_entry_copies
from testbed.spec.run import AlgorithmConfig, RunSpec
from testbed.spec.user_files import build_manifest
from testbed.usercode.manifest import UserFile, list_scripts, trace_reference
from testbed.usercode.reference import Reference
from testbed.usercode.scan import scan_source

BUILT_IN_PACKAGES = ("testbed", ALGORITHMS.name) if ALGORITHMS.parent == IMPORT_ROOT else ("testbed",)
"""Packages installed on every machine. Outside a source checkout, `algorithms` is user code."""


def find_source_files(name: str) -> list[Path]:
    """Return the source file of a reference, followed by the other files of its package, if any."""
    return Reference.parse(name).list_package_files()


def find_user_files(run: RunSpec) -> dict[str, Path]:
    """Return a run's user files, keyed by the name of their copy in the run directory."""
    return list_entry_copies(build_manifest(run))


def find_function_files(run: RunSpec) -> list[Path]:
    """Return the existing files that define a run's model, loss and metrics."""
    files = dict.fromkeys(Reference.parse(name).file for name in run.workload.functions.values())
    return [file for file in files if file and file.is_file()]


def find_program_files(config: AlgorithmConfig) -> list[Path]:
    """Return the files referenced by program commands, in order."""
    return list_scripts(Path(config.folder), [token for program in config.programs for token in program.argv])


def read_function_sources(name: str) -> dict[str, bytes]:
    """Read the sources of `file.py:function` or `module:function`, keyed by path relative to the import root."""
    reference = Reference.parse(name)
    if reference.file:
        return read_with_imports(reference.file)
    if not (files := reference.list_package_files()):
        return {}
    root = files[0].parents[reference.module.count(".") + (files[0].name == "__init__.py")]
    return {str(file.relative_to(root)): file.read_bytes() for file in files}


def read_with_imports(file: Path) -> dict[str, bytes]:
    """Read a file and the user's modules that it imports, keyed by path relative to their import root."""
    sources = {file.name: file.read_bytes()}
    for found in trace_reference("", Reference(file)).files:
        if found.is_source and not found.path.is_relative_to(ALGORITHMS):
            sources[found.name] = found.path.read_bytes()
    return sources


def find_inputs(run: RunSpec) -> dict[str, Path]:
    """Return the paths of a run's inputs, by provenance key."""
    return {key: file.path for key, file in _select_inputs(run).items()}


def hash_inputs(run: RunSpec) -> dict[str, str]:
    """Return the digest of each readable input, by provenance key."""
    return hash_files(_select_inputs(run))


def hash_recorded_files(environment: Mapping[str, Any], run: RunSpec) -> dict[str, str]:
    """Return the current digests of the files in the manifest of a parsed `env.json`."""
    return StoredFiles(environment, run).hash_files()


def _select_inputs(run: RunSpec) -> dict[str, UserFile]:
    return {key: file for key, file in assign_keys(build_manifest(run)).items() if not file.is_source}


def find_imports(source: bytes) -> tuple[str, ...]:
    """Return the modules that source code imports by absolute name."""
    return tuple(name for name in scan_source(source, is_script=True).imports if not name.startswith("."))


def is_library(module: str, user_dir: Path) -> bool:
    """Return whether a module resolves outside the user's directory, which is last on the search path."""
    if module in sys.stdlib_module_names:
        return True
    search_path = [entry for entry in sys.path if Path(entry).resolve() != user_dir.resolve()]
    spec = PathFinder.find_spec(module, search_path)
    return spec is not None and spec.origin is not None
