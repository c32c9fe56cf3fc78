"""Translation of a Mininet script's own host names, such as `client_1`, in the sections of an experiment file.

The functions take values that have not been validated, and leave anything unexpected to the section's own checks.
"""

from collections.abc import Callable
from typing import Any

_HOST_KEYS = ("slowdown", "worker", "graph", "passive", "on")
"""Keys of `compute`, `algorithms` and `programs` whose values name hosts."""


def rename_hosts(section: Any, rename: Callable[[str], str]) -> Any:
    """Return a copy of a section in which `rename` has been applied to every host name."""
    if isinstance(section, list | tuple):
        return type(section)(rename_hosts(item, rename) for item in section)
    if not isinstance(section, dict):
        return section
    renamed = {}
    for key, value in section.items():
        renamed[key] = _rename_all(value, rename) if key in _HOST_KEYS else rename_hosts(value, rename)
    return renamed


def _rename_all(value: Any, rename: Callable[[str], str]) -> Any:
    if isinstance(value, list | tuple):
        return type(value)(_rename_all(item, rename) for item in value)
    if isinstance(value, dict):
        renamed = {_rename_all(key, rename): item for key, item in value.items()}
        if len(renamed) < len(value):
            raise ValueError("lists a host under both its old and its new name; remove one.")
        return renamed
    return rename(value) if isinstance(value, str) else value
