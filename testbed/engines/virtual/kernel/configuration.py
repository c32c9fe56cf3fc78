"""Verification of the generated kernel configuration.

Kconfig silently drops options with unmet dependencies. A guest without netem would boot but give wrong results.
"""

import re

_OPTION = re.compile(r"^(CONFIG_\w+)=(.*)$", re.MULTILINE)


def find_missing_options(fragment: str, config: str) -> list[str]:
    """Return the options of `fragment` that are absent from `config` or have a different value there."""
    actual = dict(_OPTION.findall(config))
    requested = dict(_OPTION.findall(fragment))
    return [f"{name}={value}" for name, value in requested.items() if actual.get(name) != value]
