"""Identifiers of the testbed's current code, as recorded with a run."""

from __future__ import annotations

import hashlib
from functools import cache

from testbed.paths import PACKAGE
from testbed.record.revisions import CORE, PARSER, get_revision, list_components
from testbed.spec.run import RunSpec

PROJECT = CORE
"""The provenance key of the code that every run uses."""


def project_digests(run: RunSpec) -> dict[str, str]:
    """Return the current revision of each component that a run uses, as provenance entries."""
    return {component: str(get_revision(component)) for component in list_components(run)}


def reading_digest() -> str:
    """Return the parser's revision, as stored under `reading` in `env.json`."""
    return str(get_revision(PARSER))


@cache
def hash_package() -> str:
    """Return a SHA-256 of the package's source. It is recorded for auditing and never makes a run stale."""
    digest = hashlib.sha256()
    for file in sorted(PACKAGE.rglob("*.py")):
        if file.is_file():
            digest.update(f"{file.relative_to(PACKAGE)}\0".encode() + file.read_bytes())
    return digest.hexdigest()
