"""Conversion of legacy source digests (`env.json` up to version 0.2.637) to component revisions.

`legacy_digests.json` lists the digests for version 0.2.637, which defines revision 1. Runs with other digests can still
be loaded, but are pooled only if their digests match. The patterns below match stored keys and must not change.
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
    """Return "1" if `value` is the component's revision 1 digest; otherwise return `value` unchanged."""
    return "1" if _load("legacy_digests.json").get(component) == value else value


def omit_new_defaults(value: Any) -> Any:
    """Serialise a spec, omitting default-valued fields that were added after version 0.2.637.

    This keeps spec digests stable when new settings are added. `legacy_fields.json` lists the original fields.
    """
    if isinstance(value, (list, tuple)):
        return [omit_new_defaults(item) for item in value]
    if not is_dataclass(value):
        return serialise(value)
    legacy_fields = _load("legacy_fields.json").get(type(value).__name__, ())
    values = {field: getattr(value, field.name) for field in fields(value)}
    names = [field.name for field, item in values.items() if field.name in legacy_fields or item != _get_default(field)]
    return {name: omit_new_defaults(getattr(value, name)) for name in names}


def _get_default(field: Field[Any]) -> Any:
    return field.default if field.default_factory is MISSING else field.default_factory()


@cache
def _load(name: str) -> dict[str, Any]:
    return dict(json.loads(Path(__file__).with_name(name).read_bytes()))
