"""The location and contents of an experiment file at the time that it was read."""

import hashlib
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from testbed.spec.parsing.yaml_loader import Document


@dataclass(frozen=True)
class SourceFile:
    """An experiment file, without overrides from the command line."""

    path: Path
    sections: Mapping[str, str]
    """Digest of the value of each top-level key."""


def hash_sections(document: Document) -> dict[str, str]:
    """Return a digest for each top-level key. Comments, layout and the order of keys do not affect it."""
    if not isinstance(document.value, Mapping):
        return {}
    digests = {}
    for key, value in document.value.items():
        text = ascii(_sort_keys(value))
        digests[str(key)] = hashlib.sha256(text.encode()).hexdigest()[:16]
    return digests


def _sort_keys(value: Any) -> Any:
    if isinstance(value, Mapping):
        return {key: _sort_keys(value[key]) for key in sorted(value, key=str)}
    if isinstance(value, list):
        return [_sort_keys(item) for item in value]
    return value
