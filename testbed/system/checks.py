"""Results of host requirement checks, and their formatting."""

import os
from collections.abc import Iterable
from dataclasses import astuple, dataclass


@dataclass(frozen=True)
class Check:
    """The result of checking one requirement."""

    label: str
    """Name of the requirement, optionally followed by a comma and its purpose."""
    passed: bool
    detail: str
    """Observed state: a version, "works", or an error message."""
    hint: str = ""
    """Command or action that fixes the problem; empty if the requirement is met."""
    optional: bool = False
    """Whether the requirement applies only to some experiments."""

    @property
    def name(self) -> str:
        """Name of the requirement, without its purpose."""
        return self.label.partition(",")[0]

    def to_dict(self) -> dict[str, object]:
        """Serialise the check for `testbed doctor --json`."""
        return dict(zip(("what", "met", "found", "remedy", "optional"), astuple(self), strict=True))


def get_failed_checks(checks: Iterable[Check]) -> list[Check]:
    """Return the mandatory checks that failed."""
    return [check for check in checks if not check.passed and not check.optional]


def format_checks(checks: Iterable[Check]) -> str:
    """Format failed checks, grouping those that have the same fix."""
    by_hint: dict[str, list[Check]] = {}
    for check in checks:
        by_hint.setdefault(check.hint, []).append(check)
    lines = []
    for hint, group in by_hint.items():
        lines += [f"  {check.label}: {check.detail}" for check in group]
        lines.append(f"    -> {hint}")
    return "\n".join(lines)


def add_sudo(command: str) -> str:
    """Prefix `command` with `sudo` unless the current user is root."""
    return command if os.geteuid() == 0 else f"sudo {command}"
