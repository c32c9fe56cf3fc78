"""The changes that dotted paths make to a network's file, which is read only after they are collected."""

from __future__ import annotations

from typing import Any

from testbed.spec.parsing.diagnostics import KeyPath, field_error, format_key_path, quote
from testbed.spec.parsing.key_aliases import find_spelling, merge_keys

_REPLACED_KEYS = {"rtt": "delay", "delay": "rtt"}
"""Keys that state the same quantity."""


class PartialMapping(dict[Any, Any]):
    """New values for some keys of a mapping, or for some indices of a list. None removes a key."""


def apply_partial(original: Any, value: Any, loc: KeyPath) -> Any:
    """Return `original` with the changes of a `PartialMapping`. Any other value replaces it.

    Raises:
        ValidationError: If a path does not fit the structure of `original`.
    """
    if not isinstance(value, PartialMapping):
        return value
    if any(isinstance(key, int) for key in value) or _is_list_of_mappings(original):
        return _change_items(original, value, loc)
    if not isinstance(original, dict):
        original = {}
    replaced = {_REPLACED_KEYS.get(key) for key in value if value[key] is not None}
    result = {key: item for key, item in original.items() if key not in replaced}
    for key, item in value.items():
        spelling = find_spelling(key, result)
        if item is None and spelling in original:
            result.pop(spelling, None)
        else:
            result = merge_keys(result, {key: apply_partial(result.get(spelling), item, (*loc, key))})
    return result


def _is_list_of_mappings(value: Any) -> bool:
    return isinstance(value, list) and any(isinstance(item, dict) for item in value)


def _change_items(original: Any, changes: PartialMapping, loc: KeyPath) -> list[Any]:
    if original is None:
        raise field_error("the network's file has no such list; set the whole list.", *loc)
    if not isinstance(original, list):
        raise field_error(f"is {quote(original)} in the network's file; remove the index from the path.", *loc)
    items = list(original)
    for index, item in changes.items():
        if not isinstance(index, int) or index >= len(items):
            example = format_key_path(("network", *loc, 0))
            problem = f"is a list of length {len(items)} in the network's file"
            raise field_error(f'{problem}; select an item by its index, as in "{example}".', *loc)
        items[index] = apply_partial(items[index], item, (*loc, index))
    return items
