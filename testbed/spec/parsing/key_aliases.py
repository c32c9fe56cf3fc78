"""Alternative spellings of YAML keys.

Messages and examples use the aliases. Run specs and result tables use the canonical keys, so switching to an alias does
not invalidate existing results. A matrix axis has the spelling of the file, or that of the sweep's stored results.
"""

from collections.abc import Collection
from typing import Any

ALIASES = {
    "bandwidth": "rate",
    "batch_size": "batch",
    "coordinates": "places",
    "duration": "lasts",
    "explanation": "why",
    "optimizer": "optimiser",
    "qdisc": "discipline",
    "slowdown": "slow",
    "utilization": "utilisation",
}
"""Canonical key for each alias."""
PREFERRED_KEYS = {key: alias for alias, key in ALIASES.items()} | {"last": "duration"}
"""Alias for each canonical key. Loss bursts store their duration as `last`."""


def canonicalise(path: str) -> str:
    """Return a key or dotted path with its last component in the canonical spelling."""
    parent, dot, key = path.rpartition(".")
    return parent + dot + ALIASES.get(key, key)


def find_spelling(key: str, keys: Collection[str]) -> str:
    """Return the spelling of `key` that is among `keys`, or `key` if there is none."""
    return next((name for name in (key, canonicalise(key), PREFERRED_KEYS.get(key, key)) if name in keys), key)


def merge_keys(base: dict[str, Any], overrides: dict[str, Any]) -> dict[str, Any]:
    """Return `base | overrides`, where an override also replaces the other spelling of its key.

    If `base` contains both spellings, both are kept so that validation reports the duplicate.
    """
    replaced = {PREFERRED_KEYS.get(key, key) for key in overrides if key not in base}
    return {key: value for key, value in base.items() if PREFERRED_KEYS.get(key, key) not in replaced} | overrides
