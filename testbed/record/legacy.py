"""Conversion of legacy source digests (`env.json` up to version 0.2.637) to component revisions.

`legacy_digests.json` lists the digests for version 0.2.637, which defines revision 1. Runs with other digests can still
be loaded, but are pooled only if their digests match. The patterns below match stored keys and must not change.
"""

import json
import re
from collections.abc import Mapping
from functools import cache
from pathlib import Path

from testbed.record.revisions import find_algorithm_component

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
    return "1" if _load_digests().get(component) == value else value


@cache
def _load_digests() -> dict[str, str]:
    return dict(json.loads(Path(__file__).with_name("legacy_digests.json").read_bytes()))
