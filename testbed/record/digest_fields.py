"""The part of a spec that its digest covers, which stays the same when the testbed gains a setting."""

import json
from dataclasses import MISSING, Field, fields, is_dataclass
from functools import cache
from pathlib import Path
from typing import Any

from testbed.spec.serialisation import serialise


def omit_new_defaults(value: Any) -> Any:
    """Serialise a spec without the fields that have their default, except for those in `digest_fields.json`.

    That file has the key under which each listed field is hashed. It must not change, because digests are stored.
    """
    if isinstance(value, (list, tuple)):
        return [omit_new_defaults(item) for item in value]
    if not is_dataclass(value):
        return serialise(value)
    listed = _load_fields().get(type(value).__name__, ())
    content = {}
    for field in fields(value):
        item = getattr(value, field.name)
        key = field.metadata.get("alias", field.name)
        if key in listed:
            content[key] = omit_new_defaults(item)
        elif item != _get_default(field):
            content[field.name] = omit_new_defaults(item)
    return content


def _get_default(field: Field[Any]) -> Any:
    return field.default if field.default_factory is MISSING else field.default_factory()


@cache
def _load_fields() -> dict[str, list[str]]:
    return dict(json.loads(Path(__file__).with_suffix(".json").read_bytes()))
