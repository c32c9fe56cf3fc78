"""The names of nodes in the metadata of messages.

A real system sends ranks. Names are therefore sent as those of a preset, such as "w3", so that the size of a message
does not depend on what the hosts are called.
"""

from collections.abc import Mapping
from typing import Any, cast


class WireNames:
    """A reversible substitution of the strings in metadata. `names` maps the name of each node to its substitute."""

    def __init__(self, names: Mapping[str, str]) -> None:
        self._encoded = {name: substitute for name, substitute in names.items() if name != substitute}
        substitutes = set(self._encoded.values())
        # A string that happens to equal a substitute is sent as one of the names that have become free.
        taken = [substitute for substitute in self._encoded.values() if substitute not in self._encoded]
        free = [name for name in self._encoded if name not in substitutes]
        self._encoded.update(zip(taken, free, strict=True))
        self._decoded = {substitute: name for name, substitute in self._encoded.items()}

    def encode[T](self, value: T) -> T:
        """Return the form in which a name or metadata is sent."""
        return cast(T, _substitute(value, self._encoded)) if self._encoded and value else value

    def decode[T](self, value: T) -> T:
        """Return the value that the sender passed to `encode`, with lists for tuples as in JSON."""
        return cast(T, _substitute(value, self._decoded)) if self._decoded and value else value


def _substitute(value: Any, names: Mapping[str, str]) -> Any:
    if isinstance(value, str):
        return names.get(value, value)
    if isinstance(value, dict | frozendict):
        return {names.get(key, key): _substitute(item, names) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [_substitute(item, names) for item in value]
    return value
