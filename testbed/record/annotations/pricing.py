"""Prices and total steps, stored in an experiment's `prices.json`. They are not part of the run spec."""

from pathlib import Path
from typing import Any

from testbed.record.json_file import read_optional, write_optional
from testbed.spec.pricing import Pricing
lazy from testbed.spec.sections.prices import PricingKeys

FILE = "prices.json"


def write_pricing(root: Path, pricing: Pricing) -> None:
    """Write the prices and total steps to an experiment directory, or remove the file if there are none."""
    write_optional(root / FILE, pricing, default=Pricing())


def read_pricing(root: Path) -> Pricing:
    """Read the prices and total steps, if any.

    Raises:
        UserError: If the file is corrupt or incompatible.
    """
    return read_optional(root / FILE, _parse_pricing, default=Pricing())


def _parse_pricing(stored: dict[str, Any]) -> Pricing:
    given = {key: value for key, value in stored.items() if value is not None}
    return PricingKeys.model_validate(given).to_pricing()
