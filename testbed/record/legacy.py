"""Translation of the source digests that versions up to 0.2.637 stored in `env.json` into component revisions.

`legacy_digests.json` holds the digests of version 0.2.637, which defines revision 1. A run with any other digest stays
readable, but is pooled only with runs that have the same one. The strings below are stored keys: do not reword them.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from dataclasses import MISSING, Field, fields, is_dataclass
from functools import cache
from pathlib import Path
from typing import Any

from testbed.record.revisions import find_algorithm_component
from testbed.spec.serialisation import serialise

_KEYS = {
    r"the testbed's own code( for programs)?": "core",
    r"the testbed's (\w+) engine": r"engine.\1",
    r"the testbed's engine for programs": "engine.programs",
    r"the testbed's SDN controller": "network.sdn",
    r"the testbed's model (.+)": r"model.\1",
    r"the testbed's data (.+)": r"dataset.\1",
    r"the testbed's code for your model": "model.custom",
    r"the testbed's code for your data": "dataset.custom",
    r"the guests' kernel": "guest.kernel",
    r"what (.+) gives": r"data:\1",
}


def translate_code(code: Mapping[str, str]) -> dict[str, str]:
    """Return the `code` entries of an `env.json` with current keys and values. Current entries are unchanged."""
    renamed = {translate_key(key): str(value) for key, value in code.items()}
    return {key: translate_digest(key, value) for key, value in renamed.items()}


def translate_key(key: str) -> str:
    """Return the identifier that replaces a legacy key; any other key is unchanged."""
    for pattern, replacement in _KEYS.items():
        if match := re.fullmatch(pattern, key):
            return match.expand(replacement)
    return find_algorithm_component(key) or key


def translate_digest(component: str, value: str) -> str:
    """Return "1" for the digest of a component's revision 1; any other value is unchanged."""
    return "1" if _load("legacy_digests.json").get(component) == value else value


def omit_new_defaults(value: Any) -> Any:
    """Convert a spec to plain values, without fields that were added after version 0.2.637 and have their default.

    A digest of the result therefore stays the same when a setting is added. `legacy_fields.json` lists the old fields.
    """
    if isinstance(value, (list, tuple)):
        return [omit_new_defaults(item) for item in value]
    if not is_dataclass(value):
        return serialise(value)
    old = _load("legacy_fields.json").get(type(value).__name__, ())
    values = {field: getattr(value, field.name) for field in fields(value)}
    names = [field.name for field, item in values.items() if field.name in old or item != _get_default(field)]
    return {name: omit_new_defaults(getattr(value, name)) for name in names}


def _get_default(field: Field[Any]) -> Any:
    return field.default if field.default_factory is MISSING else field.default_factory()


@cache
def _load(name: str) -> dict[str, Any]:
    return dict(json.loads(Path(__file__).with_name(name).read_bytes()))
