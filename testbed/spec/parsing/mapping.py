"""The user's assignment of columns and units to quantities, and hints that extend it.

A hint contains a value only if the file supports it. Otherwise it has a placeholder, which is rejected if it is copied.
"""

import re
import shlex
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any

COLUMN, UNIT, TIME, STATE = "COLUMN", "UNIT", "TIME", "STATE"
_UNITS = {
    **dict.fromkeys(("bandwidth", "up", "down"), "bit/s, kbit/s, Mbit/s, B/s, ..."),
    **dict.fromkeys(("rtt", "delay", "jitter"), "us, ms, s, ..."),
    **dict.fromkeys(("time", "duration"), "us, ms, s, min, h or days"),
    "loss": "percent or fraction", "distance": "km, m or mi", "bytes": "B, kB, KiB, ...",
}  # fmt: skip
_PLAIN_SCALAR = re.compile(r"(?!(?i:true|false|null|yes|no|on|off)$)(?:[^\W\d]|\d+ )[\w ./()%-]*(?<! )")
_on_command_line = ContextVar("on_command_line", default=False)


@dataclass(frozen=True)
class ColumnMapping:
    """Overrides for reading a measurement file. Everything that is not set is detected."""

    columns: Mapping[str, str | int] = field(default_factory=dict)
    """Heading or 1-based position of the column of each quantity; False to ignore the quantity."""
    units: Mapping[str, str] = field(default_factory=dict)
    """Unit of each quantity, which takes precedence over the heading."""
    where: Mapping[str, str] = field(default_factory=dict)
    """Required value by heading. Other rows are skipped."""

    def suggest(self, **keys: Any) -> str:
        """Format YAML keys for a hint. Mappings include the current entries, so they can replace the current keys."""
        current = {key: value for key, value in vars(self).items() if value}
        added = {
            key: {**current.get(key, {}), **value} if isinstance(value, dict) else value
            for key, value in keys.items() if value
        }  # fmt: skip
        return format_keys(**current | added if _on_command_line.get() else added)


def format_keys(**keys: Any) -> str:
    """Format YAML keys as the user has to enter them: in quotes, or as a command-line option."""
    entries = [f"{key}: {_format_yaml(value)}" for key, value in keys.items()]
    text = ", ".join(entries)
    if not _on_command_line.get():
        hint = " and ".join(f'"{entry}"' for entry in entries)
    else:
        hint = f'--set "{text}"' if "'" in text and not re.search(r'["$`\\!]', text) else f"--set {shlex.quote(text)}"
    legend = [f"{STATE}: up or down"] if "states" in keys else []
    units = {_UNITS[name]: name for name, unit in keys.get("units", {}).items() if unit == UNIT}
    legend += [f"{UNIT}{f' of {name}' if len(units) > 1 else ''}: {choices}" for choices, name in units.items()]
    return f"{hint} ({'; '.join(legend)})" if legend else hint


@contextmanager
def command_line_hints(enabled: bool = True) -> Iterator[None]:
    """Format hints as `--set` options, for a measurement file that is named on the command line."""
    token = _on_command_line.set(enabled)
    try:
        yield
    finally:
        _on_command_line.reset(token)


def _format_yaml(value: Any) -> str:
    if isinstance(value, dict):
        return "{" + ", ".join(f"{_format_yaml(key)}: {_format_yaml(item)}" for key, item in value.items()) + "}"
    if isinstance(value, str):
        return value if _PLAIN_SCALAR.fullmatch(value) else "'" + value.replace("'", "''") + "'"
    return str(value).lower()
