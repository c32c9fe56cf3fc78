"""Methods that earlier releases of the built-in algorithms called, and that a user's subclass may still override."""

from __future__ import annotations

import inspect
from collections.abc import Iterator
from types import CodeType

FORMER_METHODS = {
    "adpsgd": {"_is_active": ""},
    "netmax": {
        "_update_policy": "update_policy",
        "_pull_timed": "pull_timed",
        "_compute_interval": "",
        "_estimate_times": "",
        "_is_too_early": "",
        "_measure_excluded": "",
        "_plan": "",
        "_prefer_unmeasured": "",
        "_samples": "",
        "_train_at_own_rate": "",
        "_wait_for_period": "",
    },
}
"""The new name of each method, if it has one, by algorithm."""


def iter_override_warnings(cls: type) -> Iterator[str]:
    """Yield a warning for each former method that a subclass defines, and that none of its other methods uses."""
    for base in cls.__mro__:
        package, _, algorithm = base.__module__.rpartition(".")
        if not package.endswith("algorithms"):
            continue
        for name, new_name in FORMER_METHODS.get(algorithm, {}).items():
            if not hasattr(cls, name) or hasattr(base, name) or _is_used(cls, base, name):
                continue
            remedy = f"edit a copy from testbed new algorithm NAME --template {algorithm}"
            if new_name:
                remedy = f"rename it to {new_name}"
            yield f"{cls.__name__}.{name} has no effect, because {base.__name__} no longer calls it; {remedy}"


def _is_used(cls: type, base: type, name: str) -> bool:
    for owner in set(cls.__mro__) - set(base.__mro__):
        for other, function in vars(owner).items():
            if other != name and inspect.isfunction(function) and _mentions(function.__code__, name):
                return True
    return False


def _mentions(code: CodeType, name: str) -> bool:
    return name in code.co_names or any(_mentions(item, name) for item in code.co_consts if isinstance(item, CodeType))
