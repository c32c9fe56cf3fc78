"""What an engine needs from the machine: each need with what was found, and its remedy."""

from __future__ import annotations

import os
from collections.abc import Iterable
from dataclasses import dataclass


@dataclass(frozen=True)
class Need:
    """One requirement of an engine, or of only some experiments on it."""

    what: str
    """Its name, and what it is for: "netem, which delays and loses packets"."""
    met: bool
    found: str
    """What was found: a version, "works", or the system's own error message."""
    remedy: str = ""
    """The exact command or step that fixes it; empty if the need is met."""
    optional: bool = False
    """Whether only some experiments need it."""


def unmet_needs(needs: Iterable[Need]) -> list[Need]:
    """Return the unmet needs without which nothing runs."""
    return [need for need in needs if not need.met and not need.optional]


def format_needs(needs: Iterable[Need]) -> str:
    """Format needs with their faults, grouped by remedy, which follows each group on a line of its own."""
    by_remedy: dict[str, list[Need]] = {}
    for need in needs:
        by_remedy.setdefault(need.remedy, []).append(need)
    lines = []
    for remedy, group in by_remedy.items():
        lines += [f"  {need.what}: {need.found}" for need in group]
        lines.append(f"    -> {remedy}")
    return "\n".join(lines)


def as_root(command: str) -> str:
    """Return `command` with `sudo` where this user needs it."""
    return command if os.geteuid() == 0 else f"sudo {command}"
