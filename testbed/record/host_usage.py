"""Per-host totals and the step time of a run of external programs, and their representation in the `notes` table."""

from dataclasses import dataclass, field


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


@dataclass(frozen=True)
class DdpEstimate:
    """The step that a job without a dataset would have as a DDP script on NCCL."""

    seconds: float
    """Step time with the default bucket size and NCCL_BUFFSIZE."""
    between_bytes: float
    """Payload per step between sites. The ring passes through every device, so it has more shards."""
    tuned_seconds: float
    """Step time with the following three settings."""
    bucket: int
    """Recommended bucket size in bytes."""
    buffer: int
    """Recommended NCCL_BUFFSIZE."""
    needs_socket_buffers: bool = False
    """Whether the socket buffers must be raised too."""
    may_overflow: bool = False
    """Whether NCCL's bursts exceed a queue, which makes `seconds` a lower bound."""
    streams: int = field(default=0, metadata={"omit_default": True})
    """Connections to a peer, of the built-in ring and of each of NCCL's channels; 0 in older summaries."""


@dataclass(frozen=True)
class StepTiming:
    """The mean training step of timing-only programs, or of an algorithm without a dataset."""

    steps: int
    """Number of steps over which the means were taken."""
    seconds: float
    compute: float
    """Seconds for which the busiest process of a program, or the mean worker of an algorithm, computes."""
    utilisation: float
    """Fraction of the step for which a process computes, on average."""
    within_bytes: float
    """Payload sent between hosts of the same site, summed over hosts."""
    between_bytes: float
    """Payload sent between sites, summed over hosts."""
    port: str = ""
    """The port that needs longest for its part of the payload, such as "east>west"; empty if no port limits it."""
    port_rate: float = 0.0
    """Bandwidth of `port` in bit/s."""
    port_seconds: float = 0.0
    """Seconds that `port` needs at that bandwidth."""
    ddp: DdpEstimate | None = field(default=None, metadata={"omit_default": True})
    """The same job under DDP, for an algorithm that reduces the whole model in every step."""

    @property
    def exposed(self) -> float:
        """Seconds of communication that the busiest process's computation does not hide, with any pipeline bubble."""
        return max(0.0, self.seconds - self.compute)


TIMING_NOTES = {
    "steps": "steps timed",
    "seconds": "step seconds",
    "compute": "step compute seconds",
    "utilisation": "compute utilisation",
    "within_bytes": "step bytes within sites",
    "between_bytes": "step bytes between sites",
    "port_rate": "busiest port bandwidth",
    "port_seconds": "busiest port seconds",
}
"""Name of the `notes` row for each number in `StepTiming`. The rows have `port` as their peer."""
NO_STEP = "no training step was timed; timing-only mode needs PyTorch backward passes within the time limit"
DEPENDENCE_WARNING = "control flow or message sizes may be wrong, because skipped values are used at"
DEPENDENCE_ACTION = "unless they are only logged, make that code independent of values, as with fixed routing"
