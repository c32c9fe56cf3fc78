"""Loading of pickled results from versions whose classes had fewer fields."""

from __future__ import annotations

from dataclasses import MISSING, fields
from typing import Any


class RestoresDefaults:
    """Base of a dataclass with a `default_factory`. Unlike a plain default, that leaves no value on the class."""

    def __setstate__(self: Any, state: dict[str, Any]) -> None:
        vars(self).update(state)
        for item in fields(self):
            if item.name not in state and item.default_factory is not MISSING:
                vars(self)[item.name] = item.default_factory()
