"""Progress updates that engines report to higher layers."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Literal

type State = Literal["starting", "booting", "probing", "training", "evaluating", "done", "failed"]


@dataclass(frozen=True)
class Progress:
    """Snapshot of a run's progress. Field names are the keys of `progress.json` and must not change."""

    label: str
    """Algorithm label, including the sweep configuration, if any."""
    seed: int
    state: State
    time: float = 0.0
    """Virtual seconds since training started; 0 before then."""
    score: float | None = None
    """Latest value of the target metric; None before the first evaluation."""
    sent_bytes: int = 0
    """Total bytes sent on WAN ports, including probe traffic."""
    machine_seconds: float = 0.0
    """Wall-clock seconds since the run started."""
    detail: str = ""
    """Failure reason or status message."""
    samples: Mapping[str, int] = field(default_factory=dict)
    """Number of samples processed by each worker."""
    computing: Mapping[str, float] = field(default_factory=dict)
    """Fraction of the elapsed time that each worker has spent computing."""
    dead: Sequence[str] = ()
    """Hosts whose processes have died."""
    fullest: Mapping[str, float] = field(default_factory=dict)
    """Recent utilisation of the busiest ports, in descending order."""
    scored: float = 0.0
    """Virtual time of the snapshot that `score` refers to, in seconds."""
    stall: str = ""
    """Time and cause of a finished run's stall, such as "at 12 s waiting for w3"; empty if it did not stall."""
    scale: float = 1.0
    """Factor by which `workload.scale` shrinks the messages that `sent_bytes` counts."""
    fraction: float | None = None
    """Fraction of the run that is complete, if rounds or samples can end it."""
    warning: str = ""
    """A problem that slows the run without changing its results."""
    is_computing: bool = False
    """Whether a worker is in a job, whose samples are counted only at its end."""
