"""Per-host totals of a run of external programs, and their representation in the `notes` table."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True)
class HostUsage:
    """What the programs on one host computed and sent."""

    steps: int = 0
    """Number of training steps."""
    seconds: float = 0.0
    """Compute time charged."""
    sent_bytes: int | None = None
    """Bytes sent by the host's interface, including headers; None if background traffic shares the interface."""
    model_bytes: int = 0
    """Size of the largest set of parameters that a step differentiated; 0 if unknown."""


USAGE_NOTES = {
    "steps": "steps charged",
    "seconds": "seconds charged",
    "sent_bytes": "bytes sent",
    "model_bytes": "parameter bytes",
}
"""Name of the `notes` row for each field of `HostUsage`."""
