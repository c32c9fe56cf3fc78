"""The inputs of a cost estimate."""

from dataclasses import dataclass, field


@dataclass(frozen=True)
class Prices:
    """The user's prices; see `testbed.spec.sections.prices`."""

    device_hour: float | dict[str, float] = field(hash=False)
    """One price, or a price for each site."""
    gb_between_sites: float
    currency: str = ""

    def get_device_hour(self, site: str) -> float:
        """Return the hourly price of a device at a site."""
        return self.device_hour[site] if isinstance(self.device_hour, dict) else self.device_hour


@dataclass(frozen=True)
class Pricing:
    """The prices and the length of a job. Either may be unknown."""

    prices: Prices | None = None
    total_steps: int | None = None
    """Steps of each worker, for experiments that only time steps."""
