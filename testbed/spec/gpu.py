"""The model of a GPU on which programs are charged."""

from dataclasses import dataclass, field


@dataclass(frozen=True)
class Gpu:
    """The peak rates of a GPU, and the fraction of them that training sustains."""

    name: str
    flops: dict[str, float] = field(hash=False)
    """Peak dense FLOP/s by data type, such as "bfloat16" or "tf32"."""
    memory: int
    """Capacity in bytes."""
    memory_bandwidth: float
    """Peak rate of its memory in bit/s."""
    host_bandwidth: float
    """Rate of copies to or from the host in bit/s."""
    utilisation: float
    """Fraction of `flops` and `memory_bandwidth` that operators achieve."""
    interconnect: float | None = None
    """Default of `compute.interconnect` in bit/s."""

    @property
    def sustained_flops(self) -> float:
        """FLOP/s for work of an unknown data type, which is assumed to use half precision if the device has it."""
        peak = self.flops.get("bfloat16") or self.flops.get("float16") or self.flops["float32"]
        return self.utilisation * peak
