"""Conversion between dataclasses and plain values, without pydantic so that guests can use it.

A field declared with `field(metadata={"alias": key})` is stored under `key` instead of its name. One with
`{"omit_default": True}` is stored only if it differs from its default, and one with `{"transient": True}` never is.
"""

import dataclasses
import types
import typing
from functools import cache
from typing import Any

_SCALARS = frozenset((str, int, float, bool, type(None)))
_COLLECTIONS = (tuple, list, set, frozenset)


def serialise(value: Any) -> Any:
    """Recursively convert dataclasses and collections to dicts, lists and scalars for JSON or YAML."""
    if type(value) in _SCALARS:
        return value
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return {
            key: serialise(getattr(value, name))
            for key, name, omitted in _list_fields(type(value))
            if omitted is dataclasses.MISSING or getattr(value, name) != omitted
        }
    if isinstance(value, (list, tuple)):
        return [serialise(item) for item in value]
    if isinstance(value, (set, frozenset)):
        return [serialise(item) for item in sorted(value, key=repr)]  # set iteration order is not reproducible
    if isinstance(value, (dict, frozendict)):
        return {key: serialise(item) for key, item in value.items()}
    if isinstance(value, float):  # YAML cannot represent a subclass
        return float(value)
    return value


def read_hints(cls: Any) -> dict[str, Any]:
    """Return the field types of a class with their constraints, and with `type` aliases replaced by their values."""
    return {name: _expand(hint, {}) for name, hint in typing.get_type_hints(cls, include_extras=True).items()}


def _expand(hint: Any, variables: dict[Any, Any], outer: tuple[Any, ...] = ()) -> Any:
    """Substitute the aliases and type variables in a type. An alias that occurs within itself is kept there."""
    if isinstance(hint, typing.TypeVar):
        return variables.get(hint, hint)
    origin, args = typing.get_origin(hint) or hint, typing.get_args(hint)
    expanded = tuple(_expand(arg, variables, outer) for arg in args)
    if isinstance(origin, typing.TypeAliasType) and origin not in outer:
        return _expand(origin.__value__, dict(zip(origin.__type_params__, expanded, strict=False)), (*outer, origin))
    return hint if expanded == args else origin[expanded]


def deserialise(hint: Any, value: Any) -> Any:
    """Invert `serialise` for a type built from dataclasses, collections, optionals and scalars.

    Values of an ambiguous union type are returned unchanged.
    """
    if type(value) is hint and hint in _SCALARS:
        return value
    if dataclasses.is_dataclass(hint):
        hints, names = _get_hints(typing.cast(Any, hint)), _get_field_names(hint)
        kwargs = {names.get(key, key): item for key, item in value.items()}
        return typing.cast(Any, hint)(**{name: deserialise(hints[name], item) for name, item in kwargs.items()})
    if value is None and isinstance(hint, types.UnionType):
        return None
    origin, args = typing.get_origin(hint) or hint, typing.get_args(hint)
    if isinstance(origin, typing.TypeAliasType):  # a recursive one
        return deserialise(_expand(hint, {}), value)
    if origin is typing.Annotated:
        return deserialise(args[0], value)
    if origin in (typing.Union, types.UnionType):
        return None if value is None else _from_union([a for a in args if a is not type(None)], value)
    if origin in _COLLECTIONS:
        return origin(deserialise(k, v) for k, v in zip(_get_item_types(origin, args, len(value)), value, strict=True))
    if origin is frozendict or (origin is dict and args):
        return origin({key: deserialise(args[1] if args else Any, item) for key, item in value.items()})
    return float(value) if hint is float and value is not None else value


@cache
def _list_fields(cls: Any) -> list[tuple[str, str, Any]]:
    """Return the stored key and the name of each field of a dataclass, and the value that is omitted, if any."""
    omitted = {item.name: item.default for item in dataclasses.fields(cls) if "omit_default" in item.metadata}
    return [
        (item.metadata.get("alias", item.name), item.name, omitted.get(item.name, dataclasses.MISSING))
        for item in dataclasses.fields(cls)
        if "transient" not in item.metadata
    ]


def _get_field_names(obj: Any) -> dict[str, str]:
    """Map the stored keys of a dataclass or dataclass instance to its field names."""
    return {key: name for key, name, _ in _list_fields(obj if isinstance(obj, type) else type(obj))}


@cache
def _get_hints(hint: Any) -> dict[str, Any]:
    """Return the field types of a dataclass. Uncached, this would take a third of the deserialisation time."""
    return read_hints(hint)


def _from_union(hints: list[Any], value: Any) -> Any:
    if len(hints) > 1 and isinstance(value, list):
        hints = [typing.get_args(hint)[0] if typing.get_origin(hint) is typing.Annotated else hint for hint in hints]
        hints = [hint for hint in hints if (typing.get_origin(hint) or hint) in _COLLECTIONS]
    return deserialise(hints[0], value) if len(hints) == 1 else value


def _get_item_types(origin: Any, args: tuple[Any, ...], length: int) -> tuple[Any, ...]:
    """Return the type of each item of a collection."""
    if origin is tuple and args and args[-1] is not Ellipsis:
        return args
    return (args[0] if args else Any,) * length
