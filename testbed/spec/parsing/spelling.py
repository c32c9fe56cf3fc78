"""The spellings that every key accepts: names of choices in any case, and counts such as `10k`."""

import re
import types
from collections.abc import Iterable, Iterator
from typing import Annotated, Any, Literal, Union, get_args, get_origin

from pydantic import PlainValidator

from testbed.spec.parsing.counts import convert_count

_SIZE_KEY = re.compile(r"bytes|bits|size|mtu|mss|buffer|queue")
"""Keys for which the suffix B may mean bytes or bits instead of billions."""


def match_choice(value: Any, choices: Iterable[Any]) -> Any:
    """Return the only choice that equals `value` apart from case, or else `value`."""
    if not isinstance(value, str):
        return value
    matches = {choice for choice in choices if isinstance(choice, str) and choice.casefold() == value.casefold()}
    return matches.pop() if len(matches) == 1 else value


def is_keyword(value: Any, keyword: str) -> bool:
    """Return whether a value is a lower-case keyword, such as `auto`, in any case."""
    return isinstance(value, str) and value.casefold() == keyword


def normalise_value(key: str, value: Any, hint: Any, metadata: Iterable[Any] = ()) -> Any:
    """Spell the choices and counts in a key's value as its type requires. Invalid values are left to validation.

    Raises:
        ValueError: If a count is ambiguous.
    """
    if not isinstance(value, str | float | list | dict):
        return value
    kinds = list(_iter_input_types(hint, metadata))
    if isinstance(value, list | dict):
        return _normalise_items(key, value, kinds)
    if str in kinds:  # free text
        return value
    value = match_choice(value, (choice for kind in kinds if get_origin(kind) is Literal for choice in get_args(kind)))
    if int not in kinds or float in kinds:
        return value
    if isinstance(value, str) and (value.isdigit() or (value.endswith(("b", "B")) and _SIZE_KEY.search(key))):
        return value
    return convert_count(value)


def _normalise_items(key: str, items: list[Any] | dict[str, Any], kinds: list[Any]) -> Any:
    for kind in kinds:
        arguments = [argument for argument in get_args(kind) if argument is not Ellipsis]
        if not arguments:
            continue
        if isinstance(items, dict) and get_origin(kind) in (dict, frozendict):
            return {name: normalise_value(key, item, arguments[1]) for name, item in items.items()}
        is_uniform = all(argument == arguments[0] for argument in arguments)
        if isinstance(items, list) and get_origin(kind) in (list, tuple, set, frozenset) and is_uniform:
            return [normalise_value(key, item, arguments[0]) for item in items]
    return items


def _iter_input_types(hint: Any, metadata: Iterable[Any] = ()) -> Iterator[Any]:
    """Yield the alternatives of a type. A `PlainValidator` replaces them with those that it `accepts`."""
    validators = [item.func for item in metadata if isinstance(item, PlainValidator)]
    arguments = get_args(hint)
    if validators:
        for kind in getattr(validators[-1], "accepted_types", ()):
            yield from _iter_input_types(kind)
    elif get_origin(hint) is Annotated:
        yield from _iter_input_types(arguments[0], arguments[1:])
    elif get_origin(hint) in (Union, types.UnionType):
        for kind in arguments:
            yield from _iter_input_types(kind)
    else:
        yield hint
