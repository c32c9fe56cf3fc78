"""Correction of a run's digests with the versions of the code and the data that its processes loaded.

A run that mixed versions gets a digest that no content has, so the next command repeats it.
"""

import hashlib
import os
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from testbed.paths import ALGORITHMS
from testbed.record.provenance.collect import get_data_key
from testbed.spec.engines import ENGINES
from testbed.spec.run import RunSpec
from testbed.spec.user_files import DATA, list_references
from testbed.usercode.ast_digest import DIGEST_LENGTH, hash_file
from testbed.usercode.inputs.variables import hash_variables, name_variables, take_logged_reads
from testbed.usercode.loaded_code import read_versions
from testbed.usercode.manifest import Manifest

EXPECTED_KEY = "expected_versions"
"""Entry of an unfinished run's `env.json` with the result of `describe_expected`."""
LAZY_KEY = "lazy_data"
"""Entry of `env.json` that says that the run executes its dataset's code."""


def hash_modules(paths: Iterable[Path | str]) -> dict[str, str]:
    """Return the digests of the readable Python files, by real path."""
    digests = {}
    for path in map(Path, paths):
        if path.suffix == ".py":
            with suppress(OSError):
                digests[os.path.realpath(path)] = hash_file(path)
    return digests


def describe_expected(run: RunSpec, manifest: Manifest) -> dict[str, Any]:
    """Return what `apply_loaded_versions` needs to know about the start of a run; empty if it has no user code."""
    references = list_references(run)
    if not references or run.algorithm.programs:
        return {}
    engine = ENGINES[run.engine]
    is_virtual = engine.emulated and not engine.real_time
    return {
        "modules": hash_modules(file.path for file in manifest.select(*references).sources),
        "roles": list(run.workload.functions if is_virtual else references),  # a guest logs nothing
        "has_unlogged_workers": engine.real_time,
        "data": run.workload.data,
        "data_modules": hash_modules(file.path for file in manifest.select(DATA).sources),
    }


def apply_loaded_versions(environment: Mapping[str, Any], run_dir: Path) -> dict[str, Any]:
    """Return the `env.json` of a run that has ended, with the digests of what it ran."""
    final = dict(environment)
    expected = final.pop(EXPECTED_KEY, None)
    if expected is None:
        return final
    loaded = read_versions(run_dir)
    if expected["has_unlogged_workers"]:
        for path, digest in hash_modules(expected["modules"]).items():
            loaded.setdefault(path, set()).update((digest, expected["modules"][path]))

    code = dict(final["code"])
    for key, entry in final["manifest"].items():
        digests = loaded.get(os.path.realpath(entry["path"]))
        if digests and entry["source"] and entry["role"] in expected["roles"]:
            code[key] = _combine(digests)

    data_key = get_data_key(expected["data"])
    if data_key in code:
        digests = {code[data_key], *loaded.get(expected["data"], ())}
        if final.get(LAZY_KEY):
            digests |= _find_other_versions(expected["data_modules"], loaded)
        code[data_key] = _combine(digests)
    return final | {"code": code}


def add_variables(environment: Mapping[str, Any], run_dir: Path) -> dict[str, Any]:
    """Return the `env.json` of a run that has ended, with the variables that its code read, except its data's."""
    sources = {os.path.realpath(entry["path"]) for entry in environment["manifest"].values()}
    reads = []
    for source, name in take_logged_reads(run_dir):
        if os.path.realpath(source) in sources or Path(source).is_relative_to(ALGORITHMS):
            reads.append((source, name))
    return {**environment, "code": environment["code"] | hash_variables(name_variables(reads))}


def discover_variables(run: RunSpec, manifest: Manifest) -> set[str]:
    """Return the variables that a run's code is likely to read. A dataset is compared by its content instead."""
    return manifest.select(*list_references(run).keys() - {DATA}).variables


def _find_other_versions(expected: Mapping[str, str], loaded: Mapping[str, set[str]]) -> set[str]:
    """Return the digests that differ from the expected ones. `runpy` can execute a file that the log lacks."""
    others: set[str] = set()
    for path, digest in expected.items():
        versions = loaded.get(path) or set(hash_modules([path]).values())
        others |= versions - {digest}
    return others


def _combine(digests: set[str]) -> str:
    if len(digests) == 1:
        return next(iter(digests))
    return hashlib.sha256(repr(sorted(digests)).encode()).hexdigest()[:DIGEST_LENGTH]
